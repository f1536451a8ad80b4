package main

import (
	"context"
	"errors"
	"os"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

type franzTransactional struct {
	servers  []string
	options  []kgo.Opt
	producer *kgo.Client
	// franz-go sends offsets only through a session, which has its own producer. It lasts for one transaction.
	session *kgo.GroupTransactSession
}

func (it *franzTransactional) version() string {
	return version("github.com/twmb/franz-go")
}

func (it *franzTransactional) init(id string, timeout time.Duration) (err error) {
	if it.producer != nil {
		it.producer.Close()
	}
	it.options = []kgo.Opt{
		kgo.SeedBrokers(it.servers...),
		kgo.TransactionalID(id),
		kgo.TransactionTimeout(timeout),
		kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.MetadataMinAge(250 * time.Millisecond),
		kgo.WithLogger(kgo.BasicLogger(os.Stderr, kgo.LogLevelInfo, nil)),
	}
	if it.producer, err = kgo.NewClient(it.options...); err != nil {
		return err
	}
	_, _, err = it.producer.ProducerID(ctx)
	return err
}

func (it *franzTransactional) begin() error {
	return it.producer.BeginTransaction()
}

func (it *franzTransactional) end(commit bool) error {
	if it.session == nil {
		return it.producer.EndTransaction(ctx, kgo.TransactionEndTry(commit))
	}
	committed, err := it.session.End(ctx, kgo.TransactionEndTry(commit))
	it.session.Close()
	it.session, it.producer = nil, nil
	if err == nil && committed != commit {
		return errors.New("the session aborted the transaction")
	}
	return err
}

func (it *franzTransactional) produce(topic string, values []string) error {
	var records []*kgo.Record
	for _, value := range values {
		records = append(records, &kgo.Record{Topic: topic, Partition: partitionOf(value), Value: []byte(value)})
	}
	return it.producer.ProduceSync(ctx, records...).FirstErr()
}

// Polls until it has count values or the context ends.
func pollValues(until context.Context, poll func(context.Context, int) kgo.Fetches, count int) ([]string, error) {
	var values []string
	for len(values) < count && until.Err() == nil {
		fetches := poll(until, count-len(values))
		if err := fetches.Err(); err != nil && until.Err() == nil {
			return nil, err
		}
		fetches.EachRecord(func(record *kgo.Record) { values = append(values, string(record.Value)) })
	}
	return values, nil
}

func (it *franzTransactional) copy(group, source, target string, count int) (err error) {
	options := append(it.options, kgo.ConsumerGroup(group), kgo.ConsumeTopics(source),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	if it.session, err = kgo.NewGroupTransactSession(options...); err != nil {
		return err
	}
	it.producer.Close()
	it.producer = it.session.Client()
	values, err := pollValues(ctx, it.session.PollRecords, count)
	if err != nil {
		return err
	}
	if err := it.session.Begin(); err != nil {
		return err
	}
	return it.produce(target, values)
}

func (it *franzTransactional) read(topic string, committed bool, count int) ([]string, error) {
	isolation := kgo.ReadUncommitted()
	if committed {
		isolation = kgo.ReadCommitted()
	}
	consumer, err := kgo.NewClient(kgo.SeedBrokers(it.servers...), kgo.ConsumeTopics(topic),
		kgo.FetchIsolationLevel(isolation), kgo.MetadataMinAge(250*time.Millisecond))
	if err != nil {
		return nil, err
	}
	defer consumer.Close()
	values, err := pollValues(ctx, consumer.PollRecords, count)
	if err != nil {
		return nil, err
	}
	linger, cancel := context.WithTimeout(ctx, readLinger)
	defer cancel()
	more, err := pollValues(linger, consumer.PollRecords, 1000)
	return append(values, more...), err
}
