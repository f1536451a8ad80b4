// Runs franz-go's registry client for node/e2e/schema_clients/test_clients.py, which describes the commands.
// The library frames payloads and leaves their encoding to the application.
package main

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"os"

	"github.com/twmb/franz-go/pkg/sr"
)

type command struct {
	Topic, Schema, Payload, Data string
	Type                         sr.SchemaType
	Reference                    struct{ Name, Schema string }
}

func write(client *sr.Client, it command) (string, error) {
	ctx := context.Background()
	referenced, err := client.CreateSchema(ctx, it.Reference.Name, sr.Schema{Schema: it.Reference.Schema, Type: it.Type})
	if err != nil {
		return "", err
	}
	reference := sr.SchemaReference{Name: it.Reference.Name, Subject: referenced.Subject, Version: referenced.Version}
	schema := sr.Schema{Schema: it.Schema, Type: it.Type, References: []sr.SchemaReference{reference}}
	subject := it.Topic + "-value"
	created, err := client.CreateSchema(ctx, subject, schema)
	var refusal *sr.ResponseError
	if errors.As(err, &refusal) && sr.ErrorForCode(refusal.ErrorCode) != sr.ErrIncompatibleSchema {
		return "", fmt.Errorf("unexpected error code %d", refusal.ErrorCode)
	}
	if err != nil {
		return "", err
	}
	found, err := client.LookupSchema(ctx, subject, schema)
	if err != nil || found.Version != created.Version {
		return "", fmt.Errorf("the lookup has returned %v, %v", found, err)
	}
	options := []sr.EncodingOpt{sr.EncodeFn(func(any) ([]byte, error) { return hex.DecodeString(it.Payload) })}
	if it.Type == sr.TypeProtobuf {
		options = append(options, sr.Index(0))
	}
	serde := sr.NewSerde()
	serde.Register(created.ID, command{}, options...)
	data, err := serde.Encode(it)
	return hex.EncodeToString(data), err
}

func read(client *sr.Client, it command) (string, error) {
	data, err := hex.DecodeString(it.Data)
	if err != nil {
		return "", err
	}
	var header sr.ConfluentHeader
	id, payload, err := header.DecodeID(data)
	if err != nil {
		return "", err
	}
	schema, err := client.SchemaByID(context.Background(), id)
	if err != nil || schema.Type != it.Type || schema.References[0].Name != it.Reference.Name {
		return "", fmt.Errorf("the registry has returned %v, %v", schema, err)
	}
	if it.Type == sr.TypeProtobuf {
		_, payload, err = header.DecodeIndex(payload, 1)
	}
	return hex.EncodeToString(payload), err
}

func main() {
	client, err := sr.NewClient(sr.URLs(os.Args[1]))
	if err != nil {
		panic(err)
	}
	var commands []command
	if err := json.NewDecoder(os.Stdin).Decode(&commands); err != nil {
		panic(err)
	}
	for _, it := range commands {
		run, name := write, "data"
		if it.Data != "" {
			run, name = read, "payload"
		}
		result, err := run(client, it)
		if err != nil {
			name, result = "error", err.Error()
		}
		if err := json.NewEncoder(os.Stdout).Encode(map[string]string{name: result}); err != nil {
			panic(err)
		}
	}
}
