package main

import (
	"errors"
	"fmt"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
)

const (
	rounds = 100
	full   = 200 // messages on their way when a connection closes
)

// closings closes connections in the midst of traffic. Each close has to return
// without an error, and nobody may be told of one.
func closings(url string) (string, error) {
	situations := []struct {
		name string
		run  func(*client) error
	}{
		{"publishing", closeWhilePublishing},
		{"consuming", closeWhileConsuming},
		{"closing the channel too", closeChannelToo},
	}
	var slowest time.Duration
	for round := range rounds {
		situation := situations[round%len(situations)]
		c, err := connect(url)
		if err != nil {
			return "", err
		}
		told := c.connection.NotifyClose(make(chan *amqp.Error, 1))
		start := time.Now()
		err = within(patience, func() error { return situation.run(c) })
		if err == nil {
			if reason := <-told; reason != nil { // closed by the library when the connection has ended
				err = reason
			}
		}
		if err != nil {
			return "", fmt.Errorf("closing %d, %s: %w", round+1, situation.name, err)
		}
		slowest = max(slowest, time.Since(start))
	}
	return fmt.Sprintf("%d closings while publishing, consuming, closing the channel too; the slowest took %d ms",
		rounds, slowest.Milliseconds()), nil
}

// closeWhilePublishing closes while another goroutine publishes, until that one is refused.
func closeWhilePublishing(c *client) error {
	busy, refused := make(chan struct{}), make(chan error, 1)
	go func() {
		err := c.publish(full / 10)
		close(busy)
		for err == nil {
			err = c.publish(1)
		}
		refused <- err
	}()
	<-busy
	if err := c.connection.Close(); err != nil {
		return err
	}
	if err := <-refused; !errors.Is(err, amqp.ErrClosed) {
		return fmt.Errorf("a publish after the close: %w", err)
	}
	return nil
}

// closeWhileConsuming closes while messages come, with half of those that came unacked.
func closeWhileConsuming(c *client) error {
	if err := c.publish(full); err != nil {
		return err
	}
	deliveries, err := c.consume()
	if err != nil {
		return err
	}
	for seen := range full / 10 {
		delivery := <-deliveries
		if seen%2 == 0 {
			if err := delivery.Ack(false); err != nil {
				return err
			}
		}
	}
	// As programs do: somebody goes on reading what comes.
	go func() {
		for range deliveries {
		}
	}()
	return c.connection.Close()
}

func closeChannelToo(c *client) error {
	if err := c.publish(full); err != nil {
		return err
	}
	if err := c.channel.Close(); err != nil {
		return err
	}
	return c.connection.Close()
}
