// Generates failed SCRAM logins against the benchmark's own broker on loopback, and prints how many were rejected.
//
// The generator shares the machine with the measurement, so it does not verify the certificate, and sends a constant
// proof in place of one derived from a password. The broker's work stays the same. It is written in Go because a TLS
// handshake in Python costs more than the broker's side of it.
package main

import (
	"bytes"
	"crypto/tls"
	"encoding/base64"
	"encoding/binary"
	"flag"
	"fmt"
	"io"
	"net"
	"runtime"
	"sync/atomic"
	"time"
)

const (
	saslHandshake, saslAuthenticate = 17, 36
	saslAuthenticationFailed        = 58
	maxOpen                         = 250
)

var (
	port     = flag.Int("port", 0, "the broker's port on 127.0.0.1")
	useTLS   = flag.Bool("tls", false, "connect with TLS")
	user     = flag.String("user", "", "the name of an existing user")
	rate     = flag.Int("rate", 1000, "logins to start per second")
	warmUp   = flag.Duration("warm-up", 0, "the time before counting starts")
	duration = flag.Duration("duration", time.Second, "the time to count for")

	tlsConfig = tls.Config{InsecureSkipVerify: true, CurvePreferences: []tls.CurveID{tls.X25519}}
	proof     = base64.StdEncoding.EncodeToString(make([]byte, 32))
)

func withLength(data []byte) []byte {
	return append(binary.BigEndian.AppendUint32(nil, uint32(len(data))), data...)
}

// exchange sends version 1 of a request. It returns the body of the response, or nil if the connection failed.
func exchange(connection net.Conn, api byte, body []byte) []byte {
	if _, err := connection.Write(withLength(append([]byte{0, api, 0, 1, 0, 0, 0, 0, 0, 0}, body...))); err != nil {
		return nil
	}
	var header [8]byte
	if _, err := io.ReadFull(connection, header[:]); err != nil {
		return nil
	}
	response := make([]byte, binary.BigEndian.Uint32(header[:])-4)
	if _, err := io.ReadFull(connection, response); err != nil {
		return nil
	}
	return response
}

// logIn returns whether the broker rejected the proof.
func logIn() bool {
	connection, err := net.Dial("tcp", fmt.Sprint("127.0.0.1:", *port))
	if err != nil {
		return false
	}
	defer connection.Close()
	if *useTLS {
		connection = tls.Client(connection, &tlsConfig)
	}
	exchange(connection, saslHandshake, []byte("\x00\x0dSCRAM-SHA-256"))
	challenge := exchange(connection, saslAuthenticate, withLength(fmt.Appendf(nil, "n,,n=%s,r=benchmark", *user)))
	_, rest, _ := bytes.Cut(challenge, []byte("r="))
	nonce, _, _ := bytes.Cut(rest, []byte(","))
	response := exchange(connection, saslAuthenticate, withLength(fmt.Appendf(nil, "c=biws,r=%s,p=%s", nonce, proof)))
	return bytes.HasPrefix(response, []byte{0, saslAuthenticationFailed})
}

func main() {
	flag.Parse()
	runtime.GOMAXPROCS(1)
	var started, rejected atomic.Int64
	start := time.Now()
	for worker := 0; worker < maxOpen; worker++ {
		go func() {
			for {
				time.Sleep(time.Duration(started.Add(1))*time.Second/time.Duration(*rate) - time.Since(start))
				failed := logIn()
				if elapsed := time.Since(start) - *warmUp; failed && elapsed >= 0 && elapsed < *duration {
					rejected.Add(1)
				}
			}
		}()
	}
	time.Sleep(*warmUp + *duration)
	fmt.Println(rejected.Load())
}
