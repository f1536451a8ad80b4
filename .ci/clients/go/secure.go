package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/IBM/sarama"
	"github.com/segmentio/kafka-go"
	kafkaGoScram "github.com/segmentio/kafka-go/sasl/scram"
	"github.com/twmb/franz-go/pkg/kgo"
	franzScram "github.com/twmb/franz-go/pkg/sasl/scram"
	"github.com/xdg-go/scram"
)

// roundTrip is the job that security.py describes, with TLS and SCRAM.
type roundTrip struct {
	address, topic, user, password string
	count                          int
	sha512                         bool
	tls                            *tls.Config
}

// runRoundTrip takes the arguments LIBRARY TOPIC COUNT SETTING=VALUE...
func runRoundTrip(arguments []string) error {
	settings := map[string]string{}
	for _, setting := range arguments[3:] {
		key, value, _ := strings.Cut(setting, "=")
		settings[key] = value
	}
	count, countErr := strconv.Atoi(arguments[2])
	authority, readErr := os.ReadFile(settings["ssl.ca.location"])
	if err := errors.Join(countErr, readErr); err != nil {
		return err
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(authority)
	job := roundTrip{
		address: settings["bootstrap.servers"], topic: arguments[1], count: count,
		user: settings["sasl.username"], password: settings["sasl.password"],
		sha512: settings["sasl.mechanism"] == "SCRAM-SHA-512", tls: &tls.Config{RootCAs: roots},
	}
	return map[string]func() error{"franz-go": job.franz, "sarama": job.sarama, "kafka-go": job.kafkaGo}[arguments[0]]()
}

func (job roundTrip) franz() error {
	login := franzScram.Auth{User: job.user, Pass: job.password}
	mechanism := login.AsSha256Mechanism()
	if job.sha512 {
		mechanism = login.AsSha512Mechanism()
	}
	client, err := kgo.NewClient(kgo.SeedBrokers(job.address), kgo.DialTLSConfig(job.tls), kgo.SASL(mechanism),
		kgo.DefaultProduceTopic(job.topic), kgo.ConsumerGroup(job.topic), kgo.ConsumeTopics(job.topic))
	if err != nil {
		return err
	}
	defer client.Close()
	if err := client.Ping(ctx); err != nil {
		return err
	}
	for number := range job.count {
		if err := client.ProduceSync(ctx, kgo.StringRecord(strconv.Itoa(number))).FirstErr(); err != nil {
			return err
		}
	}
	for read := 0; read < job.count; {
		fetches := client.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return err
		}
		fetches.EachRecord(func(it *kgo.Record) { fmt.Println(string(it.Value)) })
		read += fetches.NumRecords()
	}
	return client.CommitUncommittedOffsets(ctx)
}

// saramaScram supplies the SCRAM exchange, which sarama leaves to its user.
type saramaScram struct {
	*scram.ClientConversation
	hash scram.HashGeneratorFcn
}

func (it *saramaScram) Begin(user, password, authorizationID string) error {
	client, err := it.hash.NewClient(user, password, authorizationID)
	if err == nil {
		it.ClientConversation = client.NewConversation()
	}
	return err
}

func (job roundTrip) sarama() error {
	config := saramaConfig()
	config.Producer.Return.Successes = true
	config.Consumer.Offsets.Initial = sarama.OffsetOldest
	config.Net.TLS.Enable, config.Net.TLS.Config = true, job.tls
	sasl, hash := &config.Net.SASL, scram.SHA256
	sasl.Enable, sasl.User, sasl.Password, sasl.Mechanism = true, job.user, job.password, sarama.SASLTypeSCRAMSHA256
	if job.sha512 {
		sasl.Mechanism, hash = sarama.SASLTypeSCRAMSHA512, scram.SHA512
	}
	sasl.SCRAMClientGeneratorFunc = func() sarama.SCRAMClient { return &saramaScram{hash: hash} }
	producer, err := sarama.NewSyncProducer([]string{job.address}, config)
	if err != nil {
		return err
	}
	defer producer.Close()
	for number := range job.count {
		message := sarama.ProducerMessage{Topic: job.topic, Value: sarama.StringEncoder(strconv.Itoa(number))}
		if _, _, err := producer.SendMessage(&message); err != nil {
			return err
		}
	}
	member, err := sarama.NewConsumerGroup([]string{job.address}, job.topic, config)
	if err != nil {
		return err
	}
	reading, stop := context.WithCancel(ctx)
	defer stop()
	read := 0
	err = member.Consume(reading, []string{job.topic}, claims(func(_ int32, value []byte) {
		fmt.Println(string(value))
		if read++; read == job.count {
			stop()
		}
	}))
	return errors.Join(err, member.Close())
}

func (job roundTrip) kafkaGo() error {
	hash := kafkaGoScram.SHA256
	if job.sha512 {
		hash = kafkaGoScram.SHA512
	}
	mechanism, err := kafkaGoScram.Mechanism(hash, job.user, job.password)
	if err != nil {
		return err
	}
	writer := kafka.Writer{Addr: kafka.TCP(job.address), Topic: job.topic, RequiredAcks: kafka.RequireAll,
		BatchSize: 1, Transport: &kafka.Transport{TLS: job.tls, SASL: mechanism}}
	defer writer.Close()
	for number := range job.count {
		if err := writer.WriteMessages(ctx, kafka.Message{Value: []byte(strconv.Itoa(number))}); err != nil {
			return err
		}
	}
	reader := kafka.NewReader(kafka.ReaderConfig{Brokers: []string{job.address}, GroupID: job.topic, Topic: job.topic,
		MaxWait: time.Second, Dialer: &kafka.Dialer{TLS: job.tls, SASLMechanism: mechanism}})
	defer reader.Close()
	for range job.count {
		// ReadMessage also commits.
		message, err := reader.ReadMessage(ctx)
		if err != nil {
			return err
		}
		fmt.Println(string(message.Value))
	}
	return nil
}
