// Command golang publishes and consumes with amqp091-go, and connects to the next node after any error. See package failover.
//
//	golang HOST:PORT...
package main

import (
	"errors"
	"fmt"
	"log"
	"os"
	"strconv"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
)

const (
	queue = "failover.go"
	batch = 5
)

func main() {
	nodes, confirmed := os.Args[1:], 0
	if len(nodes) == 0 {
		log.Fatal("usage: golang HOST:PORT...")
	}
	for attempt := 0; ; attempt++ {
		log.Print(run(nodes[attempt%len(nodes)], &confirmed))
		time.Sleep(100 * time.Millisecond)
	}
}

// run uses one connection until it fails.
func run(node string, confirmed *int) error {
	conn, err := amqp.Dial("amqp://guest:guest@" + node + "/")
	if err != nil {
		return err
	}
	defer conn.Close()
	ch, err := conn.Channel()
	if err != nil {
		return err
	}
	if _, err := ch.QueueDeclare(queue, true, false, false, false, nil); err != nil {
		return err
	}
	if err := errors.Join(ch.Confirm(false), ch.Qos(20, 0, false)); err != nil {
		return err
	}
	deliveries, err := ch.Consume(queue, "", false, false, false, false, nil)
	if err != nil {
		return err
	}
	go func() {
		for d := range deliveries {
			fmt.Printf("received %s\n", d.Body)
			_ = d.Ack(false) // if this fails, the message comes again
		}
	}()
	for ; ; time.Sleep(20 * time.Millisecond) {
		if err := publish(ch, *confirmed+1); err != nil {
			return err
		}
		*confirmed += batch
		fmt.Println("confirmed", *confirmed)
	}
}

// publish sends a batch of numbers and waits for their confirms.
func publish(ch *amqp.Channel, first int) error {
	var confirms []*amqp.DeferredConfirmation
	for n := first; n < first+batch; n++ {
		confirm, err := ch.PublishWithDeferredConfirm("", queue, false, false, amqp.Publishing{Body: []byte(strconv.Itoa(n)), DeliveryMode: amqp.Persistent})
		if err != nil {
			return err
		}
		confirms = append(confirms, confirm)
	}
	for _, confirm := range confirms {
		if !confirm.Wait() {
			return errors.New("a message was not confirmed")
		}
	}
	return nil
}
