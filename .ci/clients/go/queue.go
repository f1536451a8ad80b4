package main

import (
	"context"
	"fmt"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// runQueueWorker is the worker of node/e2e/queues/workers.py with franz-go.
func runQueueWorker(servers, topic, group string) error {
	var failed atomic.Bool
	client, err := kgo.NewClient(
		kgo.SeedBrokers(strings.Split(servers, ",")...),
		kgo.ConsumeTopics(topic),
		kgo.ShareGroup(group),
		kgo.ShareMaxRecords(20),
		kgo.MetadataMinAge(250*time.Millisecond),
		kgo.ShareAckCallback(func(_ *kgo.Client, results kgo.ShareAckResults) {
			if !results.Ok() {
				failed.Store(true)
			}
		}),
	)
	if err != nil {
		return err
	}
	forever := context.Background()
	for {
		fetches := client.PollFetches(forever)
		fetches.EachError(func(_ string, _ int32, err error) { fmt.Fprintln(os.Stderr, err) })
		var finished []string
		for _, record := range fetches.Records() {
			delivery := fmt.Sprintf("%s %d", record.Value, record.DeliveryCount())
			fmt.Println("received", delivery)
			kind, _, _ := strings.Cut(string(record.Value), "-")
			status := kgo.AckAccept
			switch {
			case kind == "poison", kind == "retry" && record.DeliveryCount() == 1:
				status = kgo.AckRelease
			case kind == "reject":
				status = kgo.AckReject
			case kind == "slow":
				record.Ack(kgo.AckRenew)
				if err := client.FlushAcks(forever); err != nil {
					return err
				}
			}
			record.Ack(status)
			if status != kgo.AckRelease {
				finished = append(finished, delivery)
			}
		}
		if err := client.FlushAcks(forever); err != nil {
			return err
		}
		if !failed.Swap(false) {
			for _, delivery := range finished {
				fmt.Println("finished", delivery)
			}
		}
	}
}
