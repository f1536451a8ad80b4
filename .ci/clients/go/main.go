// The clients in Go for node/e2e: `clients NAME ADDRESS` for clients/test_libraries.py, `clients NAME ADDRESS follow
// TOPIC GROUP` for clients/test_groups.py, and `clients frames` and `clients transactions` for those folders.
// `clients secure` is for security.py, `clients queue` for node/e2e/queues, and `clients member` for node/e2e/consumer_protocol.
package main

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"runtime/debug"
	"strconv"
	"strings"
)

type record struct {
	Partition int32       `json:"partition"`
	Offset    *int64      `json:"offset,omitempty"`
	Key       *string     `json:"key"`
	Value     *string     `json:"value"`
	Headers   [][2]string `json:"headers"`
	Timestamp int64       `json:"timestamp"`
}

type about struct {
	Version    string   `json:"version"`
	Codecs     []string `json:"codecs"`
	Idempotent bool     `json:"idempotent"`
}

// The commands of test_libraries.py. Of `offset`, `at` is a time, or one of the two below.
type client interface {
	about() about
	create(topic string, partitions int, configs map[string]string) error
	topics() (map[string]int, error)
	configs(topic string) (map[string]string, error)
	delete(topic string) error
	// Calls some once, as soon as some are acknowledged.
	produce(topic, codec string, records []record, some func()) error
	read(topic string, partition int32, offset int64, count int) ([]record, error)
	offset(topic string, partition int32, at int64) (int64, error)
}

// Reads a topic as member of a group until the context ends, and commits what it has told.
type follower func(until context.Context, addresses []string, topic, group string, read func(partition int32, value []byte)) error

const (
	latest   = -1
	earliest = -2
	// So many are sent before the first acknowledgement is waited for.
	head = 300
)

type command struct {
	Do         string
	Topic      string
	Partitions int
	Partition  int32
	Configs    map[string]string
	Codec      string
	Records    []record
	Offset     int64
	Count      int
	At         any
}

func answer(to client, asked command) (any, error) {
	switch asked.Do {
	case "about":
		return to.about(), nil
	case "create":
		return nil, to.create(asked.Topic, asked.Partitions, asked.Configs)
	case "topics":
		return to.topics()
	case "configs":
		return to.configs(asked.Topic)
	case "delete":
		return nil, to.delete(asked.Topic)
	case "produce":
		return nil, to.produce(asked.Topic, asked.Codec, asked.Records, func() { say(map[string]any{"some": true}) })
	case "read":
		return to.read(asked.Topic, asked.Partition, asked.Offset, asked.Count)
	case "offset":
		at := int64(latest)
		if number, is := asked.At.(float64); is {
			at = int64(number)
		} else if asked.At == "earliest" {
			at = earliest
		}
		found, err := to.offset(asked.Topic, asked.Partition, at)
		if found < 0 {
			return nil, err
		}
		return found, err
	}
	return nil, fmt.Errorf("no such command: %s", asked.Do)
}

func say(what any) {
	line, err := json.Marshal(what)
	if err != nil {
		panic(err)
	}
	os.Stdout.Write(append(line, '\n'))
}

// The version that go.mod names.
func version(module string) string {
	info, _ := debug.ReadBuildInfo()
	for _, each := range info.Deps {
		if each.Path == module {
			return each.Version[1:]
		}
	}
	return "?"
}

func bytesOf(text *string) []byte {
	if text == nil {
		return nil
	}
	return []byte(*text)
}

func textOf(bytes []byte) *string {
	if bytes == nil {
		return nil
	}
	text := string(bytes)
	return &text
}

func follow(with follower, address, topic, group string) {
	until, end := context.WithCancel(context.Background())
	go func() {
		io.Copy(io.Discard, os.Stdin)
		end()
	}()
	err := with(until, strings.Split(address, ","), topic, group, func(partition int32, value []byte) {
		number, err := strconv.Atoi(string(value))
		if err != nil {
			panic(err)
		}
		say(map[string]any{"read": [][2]int{{int(partition), number}}})
	})
	if err != nil {
		panic(err)
	}
}

func main() {
	if os.Args[1] == "frames" {
		frames()
		return
	}
	if os.Args[1] == "transactions" {
		serveTransactional(os.Args[2], strings.Split(os.Args[3], ","))
		return
	}
	if os.Args[1] == "queue" {
		panic(runQueueWorker(os.Args[2], os.Args[3], os.Args[4]))
	}
	if os.Args[1] == "member" {
		if err := runMember(os.Args[2], os.Args[3], os.Args[4], os.Args[5], os.Args[6], os.Args[7]); err != nil {
			panic(err)
		}
		return
	}
	if os.Args[1] == "secure" {
		if err := runRoundTrip(os.Args[2:]); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		return
	}
	if len(os.Args) > 3 {
		followers := map[string]follower{"franz-go": followFranz, "sarama": followSarama, "kafka-go": followKafkaGo}
		follow(followers[os.Args[1]], os.Args[2], os.Args[4], os.Args[5])
		return
	}
	makers := map[string]func(string) (client, error){"franz-go": newFranz, "sarama": newSarama, "kafka-go": newKafkaGo}
	to, err := makers[os.Args[1]](os.Args[2])
	if err != nil {
		panic(err)
	}
	in := bufio.NewReader(os.Stdin)
	for {
		line, err := in.ReadBytes('\n')
		if err != nil {
			return
		}
		var asked command
		if err := json.Unmarshal(line, &asked); err != nil {
			panic(err)
		}
		if done, err := answer(to, asked); err != nil {
			say(map[string]string{"error": err.Error()})
		} else {
			say(map[string]any{"done": done})
		}
	}
}
