package main

import (
	"errors"
	"fmt"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
)

// blocked is when a call counts as one that hangs. It's less than the 5 s after which
// newer versions of the library give up a notification that nobody reads.
const blocked = 3 * time.Second

// cancels deletes queues from the channel that consumes them, and reads the
// notification afterwards. The library's reader waits for whoever reads the
// notification: if basic.cancel comes before queue.delete-ok, the deletion
// never returns.
func cancels(url string) (string, error) {
	const queues = 50
	c, err := connect(url)
	if err != nil {
		return "", err
	}
	cancelled := c.channel.NotifyCancel(make(chan string))
	for i := range queues {
		queue, err := c.channel.QueueDeclare("", false, false, true, false, nil)
		if err != nil {
			return "", err
		}
		tag := fmt.Sprint("consumer-", i)
		if _, err := c.channel.Consume(queue.Name, tag, true, false, false, false, nil); err != nil {
			return "", err
		}
		if err := within(blocked, func() error {
			_, err := c.channel.QueueDelete(queue.Name, false, false, false)
			return err
		}); err != nil {
			return "", fmt.Errorf("deletion %d of a consumed queue: %w", i+1, err)
		}
		if err := within(patience, func() error {
			if got := <-cancelled; got != tag {
				return fmt.Errorf("%q was cancelled, not %q", got, tag)
			}
			return nil
		}); err != nil {
			return "", fmt.Errorf("notification %d: %w", i+1, err)
		}
	}
	if err := c.connection.Close(); err != nil {
		return "", err
	}
	return fmt.Sprintf("%d consumed queues deleted, and the notifications read afterwards", queues), nil
}

// confirms publishes a transient message, asks for something else, and reads
// the confirm after the answer. As above, a confirm that comes before the answer
// hangs the program. Which one comes first is not promised: the message may have
// been confirmed before the question was asked. But it may not be the rule.
func confirms(url string) (string, error) {
	const tries = 50
	results := make(chan error, tries)
	for range tries {
		// The next try need not wait for one that hangs.
		_ = within(patience/20, func() error {
			results <- confirmAfterAnswer(url)
			return nil
		})
	}
	hung := 0
	for range tries {
		if err := <-results; errors.Is(err, errHangs) {
			hung++
		} else if err != nil {
			return "", err
		}
	}
	result := fmt.Sprintf("%d of %d confirms came before the answer to the next method", hung, tries)
	// A confirm may come first when the broker reads the method later than the message: on a busy machine often.
	if hung > tries*4/5 {
		return "", errors.New(result)
	}
	return result, nil
}

func confirmAfterAnswer(url string) error {
	c, err := connect(url)
	if err != nil {
		return err
	}
	if err := c.channel.Confirm(false); err != nil {
		return err
	}
	confirmed := c.channel.NotifyPublish(make(chan amqp.Confirmation))
	if err := within(blocked, func() error {
		if err := c.publish(1); err != nil {
			return err
		}
		_, err := c.channel.QueueDeclare("", false, false, true, false, nil)
		return err
	}); err != nil {
		return err // its reader waits for ever: the process ends with it
	}
	if err := within(patience, func() error {
		if confirm := <-confirmed; !confirm.Ack {
			return fmt.Errorf("not confirmed: %v", confirm)
		}
		return nil
	}); err != nil {
		return fmt.Errorf("the confirm: %w", err)
	}
	return c.connection.Close()
}
