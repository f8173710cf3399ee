// Command golang closes connections, channels and queues in the ways that Go programs do.
//
//	go run ./internal/dev/clients/closing/golang URL closings|cancels|confirms
//
// internal/dev/clients/run builds it with several versions of amqp091-go and with its ancestor streadway/amqp, so it uses only
// the API that they all share.
package main

import (
	"errors"
	"fmt"
	"os"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
)

// patience is how long a call may take that has to return.
const patience = 10 * time.Second

var errHangs = errors.New("hangs")

func main() {
	programs := map[string]func(url string) (string, error){
		"closings": closings,
		"cancels":  cancels,
		"confirms": confirms,
	}
	if len(os.Args) != 3 || programs[os.Args[2]] == nil {
		fmt.Fprintln(os.Stderr, "usage: golang URL closings|cancels|confirms")
		os.Exit(2)
	}
	result, err := programs[os.Args[2]](os.Args[1])
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	fmt.Println(result)
}

// within runs a call that has to return in time.
func within(limit time.Duration, call func() error) error {
	done := make(chan error, 1)
	go func() { done <- call() }()
	select {
	case err := <-done:
		return err
	case <-time.After(limit):
		return errHangs
	}
}

// client is a connection with a channel and a queue of its own.
type client struct {
	connection *amqp.Connection
	channel    *amqp.Channel
	queue      string
}

func connect(url string) (*client, error) {
	connection, err := amqp.Dial(url)
	if err != nil {
		return nil, err
	}
	channel, err := connection.Channel()
	if err != nil {
		return nil, err
	}
	queue, err := channel.QueueDeclare("", false, false, true, false, nil)
	if err != nil {
		return nil, err
	}
	return &client{connection, channel, queue.Name}, nil
}

func (c *client) publish(count int) error {
	for range count {
		if err := c.channel.Publish("", c.queue, false, false, amqp.Publishing{Body: make([]byte, 1000)}); err != nil {
			return err
		}
	}
	return nil
}

func (c *client) consume() (<-chan amqp.Delivery, error) {
	return c.channel.Consume(c.queue, "", false, false, false, false, nil)
}
