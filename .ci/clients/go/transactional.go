package main

// The request loop for transactions.py, which defines the requests: `clients transactions NAME SERVERS`.

import (
	"bufio"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"
)

const (
	transactionPartitions = 3
	// How long a read waits for records beyond the expected ones.
	readLinger = 500 * time.Millisecond
)

type transactionalClient interface {
	version() string
	init(id string, timeout time.Duration) error
	begin() error
	end(commit bool) error
	produce(topic string, values []string) error
	copy(group, source, target string, count int) error
	read(topic string, committed bool, count int) ([]string, error)
}

func mustAtoi(text string) int {
	number, err := strconv.Atoi(text)
	if err != nil {
		panic(err)
	}
	return number
}

func partitionOf(value string) int32 {
	return int32(mustAtoi(value) % transactionPartitions)
}

func handleTransactional(client transactionalClient, request string, args []string) ([]string, error) {
	switch request {
	case "version":
		return []string{client.version()}, nil
	case "init":
		return nil, client.init(args[0], time.Duration(mustAtoi(args[1]))*time.Millisecond)
	case "begin":
		return nil, client.begin()
	case "commit", "abort":
		return nil, client.end(request == "commit")
	case "produce":
		return nil, client.produce(args[0], args[1:])
	case "copy":
		return nil, client.copy(args[0], args[1], args[2], mustAtoi(args[3]))
	case "read":
		return client.read(args[0], args[1] == "read_committed", mustAtoi(args[2]))
	}
	return nil, fmt.Errorf("unknown request %s", request)
}

func serveTransactional(name string, servers []string) {
	client := map[string]transactionalClient{
		"franz-go": &franzTransactional{servers: servers},
		"sarama":   &saramaTransactional{servers: servers},
	}[name]
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		words := strings.Fields(lines.Text())
		if result, err := handleTransactional(client, words[0], words[1:]); err != nil {
			fmt.Println("error", strings.Join(strings.Fields(err.Error()), " "))
		} else {
			fmt.Println("ok", strings.Join(result, " "))
		}
	}
}
