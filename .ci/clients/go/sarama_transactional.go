package main

import (
	"context"
	"errors"
	"log"
	"os"
	"time"

	"github.com/IBM/sarama"
)

type saramaTransactional struct {
	servers  []string
	producer sarama.SyncProducer
}

func (it *saramaTransactional) version() string {
	return version("github.com/IBM/sarama")
}

func (it *saramaTransactional) init(id string, timeout time.Duration) (err error) {
	sarama.Logger = log.New(os.Stderr, "", log.Lmicroseconds)
	if it.producer != nil {
		// A producer that was fenced reports that error again.
		_ = it.producer.Close()
	}
	config := saramaConfig()
	config.Net.MaxOpenRequests = 1
	config.Metadata.Retry.Max = 100
	config.Producer.Idempotent = true
	config.Producer.RequiredAcks = sarama.WaitForAll
	config.Producer.Return.Successes = true
	config.Producer.Partitioner = sarama.NewManualPartitioner
	config.Producer.Retry.Max = 100
	config.Producer.Transaction.ID = id
	config.Producer.Transaction.Timeout = timeout
	config.Producer.Transaction.Retry.Max = 300
	it.producer, err = sarama.NewSyncProducer(it.servers, config)
	return err
}

func (it *saramaTransactional) begin() error {
	return it.producer.BeginTxn()
}

func (it *saramaTransactional) end(commit bool) error {
	if commit {
		return it.producer.CommitTxn()
	}
	return it.producer.AbortTxn()
}

func (it *saramaTransactional) produce(topic string, values []string) error {
	var messages []*sarama.ProducerMessage
	for _, value := range values {
		message := sarama.ProducerMessage{Topic: topic, Partition: partitionOf(value), Value: sarama.StringEncoder(value)}
		messages = append(messages, &message)
	}
	err := it.producer.SendMessages(messages)
	if failures := (sarama.ProducerErrors{}); errors.As(err, &failures) {
		return failures[0]
	}
	return err
}

// A group member that passes its only partition to a function.
type claimHandler func(sarama.ConsumerGroupClaim)

func (claimHandler) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (claimHandler) Cleanup(sarama.ConsumerGroupSession) error { return nil }
func (handle claimHandler) ConsumeClaim(_ sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	handle(claim)
	return nil
}

func (it *saramaTransactional) copy(group, source, target string, count int) error {
	config := saramaConfig()
	config.Consumer.IsolationLevel = sarama.ReadCommitted
	config.Consumer.Offsets.Initial = sarama.OffsetOldest
	config.Consumer.Offsets.AutoCommit.Enable = false
	member, err := sarama.NewConsumerGroup(it.servers, group, config)
	if err != nil {
		return err
	}
	defer member.Close()
	copyErr := errors.New("the group assigned no partition")
	// The session ends when the handler returns.
	err = member.Consume(context.Background(), []string{source}, claimHandler(func(claim sarama.ConsumerGroupClaim) {
		var values []string
		var last *sarama.ConsumerMessage
		for len(values) < count {
			last = <-claim.Messages()
			values = append(values, string(last.Value))
		}
		copyErr = errors.Join(it.begin(), it.produce(target, values), it.producer.AddMessageToTxn(last, group, nil))
	}))
	return errors.Join(err, copyErr)
}

func (it *saramaTransactional) read(topic string, committed bool, count int) ([]string, error) {
	config := saramaConfig()
	if committed {
		config.Consumer.IsolationLevel = sarama.ReadCommitted
	}
	consumer, err := sarama.NewConsumer(it.servers, config)
	if err != nil {
		return nil, err
	}
	defer consumer.Close()
	received := make(chan string, 1000)
	for partition := range int32(transactionPartitions) {
		reader, err := consumer.ConsumePartition(topic, partition, sarama.OffsetOldest)
		if err != nil {
			return nil, err
		}
		defer reader.AsyncClose()
		go func() {
			for message := range reader.Messages() {
				received <- string(message.Value)
			}
		}()
	}
	var values []string
	for len(values) < count {
		values = append(values, <-received)
	}
	time.Sleep(readLinger)
	for len(received) > 0 {
		values = append(values, <-received)
	}
	return values, nil
}
