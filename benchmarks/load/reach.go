package load

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/millrace-mq/millrace/server/client"
)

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

func reach(parent context.Context, a client.Address, patience time.Duration) (*client.Conn, error) {
	patience = min(max(cmp.Or(patience, reachTimeout), refusalTime), reachTimeout)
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
