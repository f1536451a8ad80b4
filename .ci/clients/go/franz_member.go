package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

func reportPartitions(kind string) func(context.Context, *kgo.Client, map[string][]int32) {
	return func(_ context.Context, _ *kgo.Client, topics map[string][]int32) {
		for topic, partitions := range topics {
			for _, partition := range partitions {
				fmt.Printf("%s %s:%d\n", kind, topic, partition)
			}
		}
	}
}

func reportRecords(records []*kgo.Record, committed bool) {
	kind := "uncommitted"
	if committed {
		kind = "committed"
	}
	for _, record := range records {
		fmt.Println(kind, string(record.Value))
	}
}

// A group member. node/e2e/consumer_protocol/member.py describes its arguments and its output.
func runMember(bootstrap, group, protocol, subscription, instance, target string) error {
	until, end := context.WithCancel(context.Background())
	go func() {
		io.Copy(io.Discard, os.Stdin)
		end()
	}()
	options := []kgo.Opt{
		kgo.SeedBrokers(strings.Split(bootstrap, ",")...),
		kgo.ConsumerGroup(group),
		kgo.ConsumeTopics(subscription),
		kgo.DisableAutoCommit(),
		kgo.HeartbeatInterval(500 * time.Millisecond),
		kgo.FetchMaxWait(100 * time.Millisecond),
		kgo.MetadataMinAge(250 * time.Millisecond),
		kgo.OnPartitionsAssigned(reportPartitions("assigned")),
		kgo.OnPartitionsRevoked(reportPartitions("revoked")),
		kgo.OnPartitionsLost(reportPartitions("revoked")),
	}
	if protocol == "consumer" {
		options = append(options, kgo.ServerSideBalancer())
	}
	if strings.HasPrefix(subscription, "^") {
		options = append(options, kgo.ConsumeRegex(), kgo.MetadataMaxAge(time.Second))
	}
	if instance != "" {
		options = append(options, kgo.InstanceID(instance))
	}
	if target != "" {
		return copyInTransactions(until, target, append(options, kgo.TransactionalID(fmt.Sprint(group, "-", os.Getpid()))))
	}
	client, err := kgo.NewClient(append(options, kgo.BlockRebalanceOnPoll())...)
	if err != nil {
		return err
	}
	defer client.CloseAllowingRebalance()
	for until.Err() == nil {
		if records := client.PollFetches(until).Records(); len(records) > 0 {
			reportRecords(records, client.CommitRecords(context.Background(), records...) == nil)
		}
		client.AllowRebalance()
	}
	return nil
}

func copyInTransactions(until context.Context, target string, options []kgo.Opt) error {
	session, err := kgo.NewGroupTransactSession(options...)
	if err != nil {
		return err
	}
	defer session.Close()
	for until.Err() == nil {
		records := session.PollFetches(until).Records()
		if len(records) == 0 {
			continue
		}
		if err := session.Begin(); err != nil {
			return err
		}
		var copies []*kgo.Record
		for _, record := range records {
			copies = append(copies, &kgo.Record{Topic: target, Value: record.Value})
		}
		written := session.ProduceSync(context.Background(), copies...).FirstErr() == nil
		committed, err := session.End(context.Background(), kgo.TransactionEndTry(written))
		if err != nil {
			return err
		}
		reportRecords(records, committed)
	}
	return nil
}
