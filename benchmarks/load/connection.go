package load

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/millrace-mq/millrace/internal/client"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

const (
	// readSize is the read buffer: as large as what a broker may have written since the last read, small
	// enough to stay in a cache. A thousand connections have smaller ones, which grow to what a frame needs.
	readSize      = 256 << 10
	leastReadSize = 8 << 10
	allReadSizes  = 64 << 20
	// Product is what the generator calls itself.
	Product = "millrace bench"
)

// dial connects, logs in and opens the first channel. The connection is one of so many.
// When the context ends, so does the connection.
func dial(ctx context.Context, a client.Address, of int) (*client.Conn, error) {
	return client.Dial(ctx, a, client.Config{Product: Product, ReadSize: readSizeOf(of)})
}

// readSizeOf returns the size of the read buffer for each of n connections.
func readSizeOf(n int) int { return min(max(allReadSizes/n, leastReadSize), readSize) }

// call sends a method and takes its answer, which a broker that has died never gives.
func call(c *client.Conn, m amqp.Method, answer amqp.MethodID) (amqp.Method, error) {
	c.SetTimeout(client.CallTimeout)
	return c.Call(client.FirstChannel, m, answer)
}

// callEach sends n methods and takes their answers, some at the same time.
func callEach(c *client.Conn, n int, answer amqp.MethodID, method func(i int) amqp.Method) error {
	defer c.SetTimeout(0)
	var out []byte
	for from := 0; from < n; from += pipelined {
		to := min(from+pipelined, n)
		out = out[:0]
		for i := from; i < to; i++ {
			out = amqp.AppendMethod(out, client.FirstChannel, method(i))
		}
		c.SetTimeout(client.CallTimeout) // for so many answers: a broker may die at any time
		if err := c.Write(out); err != nil {
			return err
		}
		for i := from; i < to; i++ {
			if _, err := c.Await(answer, nil); err != nil {
				return fmt.Errorf("%v %d of %d: %w", method(i).ID(), i+1, n, err)
			}
		}
	}
	return nil
}

// Unreachable says that a measurement did not even begin, for there is no broker that lets the generator in: nobody listens
// or answers, it speaks something else, or it refuses the user. Further measurements of it would not begin either.
type Unreachable struct{ Reason error }

func (u *Unreachable) Error() string { return u.Reason.Error() }

func (u *Unreachable) Unwrap() error { return u.Reason }

const (
	// reachTimeout is how long a broker may take at most to let in the first client. A broker that is there and idle takes
	// milliseconds; the connections of a load may take longer.
	reachTimeout = 10 * time.Second
	// refusalTime is what brokers may take to refuse a user, so that passwords are not guessed: a second, and some more.
	refusalTime = 3 * time.Second
)

// Reach connects, logs in and returns how the broker calls itself. Its error is [*Unreachable], or that of the context. It
// waits as long as patience, but 3 s at least and 10 s at most; 0 is that.
func Reach(ctx context.Context, a client.Address, patience time.Duration) (identity string, err error) {
	c, err := reach(ctx, a, patience)
	if err != nil {
		return "", err
	}
	defer c.HangUp()
	return c.Identity(), c.Close()
}

func reachTime(patience time.Duration) time.Duration {
	return min(max(cmp.Or(patience, reachTimeout), refusalTime), reachTimeout)
}

func reach(parent context.Context, a client.Address, patience time.Duration) (*client.Conn, error) {
	patience = reachTime(patience)
	ctx, cancel := context.WithCancelCause(parent) // the connection lives as long as it does
	silence := fmt.Errorf("connect to %s: no response within %v", a.Host, patience)
	timer := time.AfterFunc(patience, func() { cancel(silence) })
	c, err := dial(ctx, a, 1)
	if timer.Stop() && err == nil {
		return c, nil
	}
	if err == nil {
		c.HangUp()
	}
	defer cancel(nil)
	switch {
	case parent.Err() != nil:
		return nil, context.Cause(parent)
	case errors.Is(context.Cause(ctx), silence):
		return nil, &Unreachable{silence}
	}
	return nil, &Unreachable{err}
}
