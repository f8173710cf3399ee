//go:build ignore

// This program uses the Go clients of AMQP 1.0. They are not our dependencies, so internal/dev/clients/run builds it in a separate module.
//
//	program go-amqp|rabbitmq-amqp-go-client URL MQTT-ADDRESS
package main

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"reflect"
	"runtime/debug"
	"strings"
	"time"
)

const (
	timeout  = time.Minute // for one scenario
	jobs     = 20          // from each publisher
	closings = 10
)

var url string

// A scenario uses name for its queue or topic. It gets no peers when the client runs alone, and panics if it fails.
type scenario struct {
	title string
	run   func(ctx context.Context, name string, others peers)
}

func main() {
	clients := map[string][]scenario{"go-amqp": azureScenarios, "rabbitmq-amqp-go-client": rabbitScenarios}
	if len(os.Args) != 4 || clients[os.Args[1]] == nil {
		fmt.Fprintln(os.Stderr, "usage: program go-amqp|rabbitmq-amqp-go-client URL MQTT-ADDRESS")
		os.Exit(2)
	}
	url = os.Args[2]
	slog.SetLogLoggerLevel(slog.LevelError) // a Requester logs warnings in a loop while it closes
	var titles []string
	passed := true
	for i, s := range clients[os.Args[1]] {
		name := fmt.Sprintf("go-%d-%d", os.Getpid(), i)
		passed = play(s, name+"-alone", nil) && passed
		passed = play(s, name+"-mixed", connectPeers(os.Args[3])) && passed
		titles = append(titles, s.title)
	}
	if !passed {
		os.Exit(1)
	}
	fmt.Printf("%s; alone, and with AMQP 0-9-1 and MQTT\n", strings.Join(titles, ", "))
}

func play(s scenario, name string, others peers) (passed bool) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	defer func() {
		if failure := recover(); failure != nil {
			fmt.Printf("%s, with %d peers: %v\n%s\n", s.title, len(others), failure, debug.Stack())
		}
	}()
	s.run(ctx, name, others)
	for _, p := range others {
		p.close()
	}
	return true
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func expect[T any](got, want T) {
	if !reflect.DeepEqual(got, want) {
		panic(fmt.Sprintf("got %#v, want %#v", got, want))
	}
}

func next[T any](ctx context.Context, c <-chan T) T {
	select {
	case value := <-c:
		return value
	case <-ctx.Done():
		panic("nothing arrived in time")
	}
}

// numbered returns the bodies of one publisher's jobs.
func numbered(publisher string) (bodies []string) {
	for i := range jobs {
		bodies = append(bodies, fmt.Sprintf("%s %d", publisher, i))
	}
	return bodies
}
