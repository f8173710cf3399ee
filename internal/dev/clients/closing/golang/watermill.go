//go:build ignore

// This program tests how Watermill, a framework on amqp091-go, closes: its publisher and subscriber share a connection
// and close during traffic. Watermill is not our dependency, so internal/dev/clients/run builds this file in a separate module.
package main

import (
	"context"
	"fmt"
	"os"
	"sync"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill-amqp/v3/pkg/amqp"
	"github.com/ThreeDotsLabs/watermill/message"
)

const (
	rounds   = 100
	patience = 10 * time.Second
)

// complaints collects what the framework logs as an error, for it returns none from a failed close.
type complaints struct {
	watermill.NopLogger
	mu   sync.Mutex
	said []string
}

func (c *complaints) Error(text string, err error, _ watermill.LogFields) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.said = append(c.said, fmt.Sprintf("%s: %v", text, err))
}

func (c *complaints) With(watermill.LogFields) watermill.LoggerAdapter { return c }

func main() {
	var slowest time.Duration
	for round := range rounds {
		start := time.Now()
		done := make(chan error, 1)
		go func() { done <- closing(os.Args[1]) }()
		var err error
		select {
		case err = <-done:
		case <-time.After(patience):
			err = fmt.Errorf("hangs for %v", patience)
		}
		if err != nil {
			fmt.Fprintf(os.Stderr, "closing %d: %v\n", round+1, err)
			os.Exit(1)
		}
		slowest = max(slowest, time.Since(start))
	}
	fmt.Printf("%d closings while publishing and consuming; the slowest took %d ms\n", rounds, slowest.Milliseconds())
}

// closing publishes and consumes, and closes while both go on.
func closing(url string) error {
	log := new(complaints)
	config := amqp.NewNonDurableQueueConfig(url)
	config.Queue.AutoDelete = true
	connection, err := amqp.NewConnection(config.Connection, log)
	if err != nil {
		return err
	}
	subscriber, err := amqp.NewSubscriberWithConnection(config, log, connection)
	if err != nil {
		return err
	}
	publisher, err := amqp.NewPublisherWithConnection(config, log, connection)
	if err != nil {
		return err
	}
	const topic = "clients.watermill"
	messages, err := subscriber.Subscribe(context.Background(), topic)
	if err != nil {
		return err
	}
	for range 50 {
		if err := publisher.Publish(topic, message.NewMessage(watermill.NewUUID(), make([]byte, 1000))); err != nil {
			return err
		}
	}
	for range 5 {
		(<-messages).Ack()
	}
	for _, closer := range []interface{ Close() error }{publisher, subscriber, connection} {
		if err := closer.Close(); err != nil {
			return err
		}
	}
	log.mu.Lock()
	defer log.mu.Unlock()
	if len(log.said) > 0 {
		return fmt.Errorf("%q", log.said)
	}
	return nil
}
