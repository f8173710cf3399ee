package conservation

import (
	"context"
	"errors"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
)

// Broker is the broker or cluster under test, as an administrator reaches it. The check tries again after any error.
type Broker struct {
	// Request sends a request to the management API, and returns the body of a successful response. The path is relative to /api/.
	Request func(method, path, body string) ([]byte, error)
	// Dial connects to a virtual host.
	Dial func(vhost string) (*amqp.Connection, error)
	// Dirs has a data folder for each raft group.
	Dirs []string
	// Timeout is how long the broker may take to come to rest.
	Timeout time.Duration
}

const (
	pollInterval = 25 * time.Millisecond
	// quietPolls is for how many polls in a row the logs of a broker at rest do not grow.
	quietPolls = 4
	// loopPolls is the number of polls between two searches for a loop, while the logs grow.
	loopPolls = 20
)

var errGrowing = errors.New("the broker does not come to rest: its log keeps growing")

// Check drains the broker, waits until it is at rest, and accounts for each confirmed message. It returns how often each fate occurred.
// The run's own clients must have left, but its bridges go on. peers are the brokers at the other ends of those. They must keep their
// whole history, and have no queue with the same virtual host and name.
func (l *Ledger) Check(ctx context.Context, b Broker, peers ...Broker) (fates map[Fate]int, err error) {
	brokers := append([]Broker{b}, peers...)
	var drains []*drain
	for _, b := range brokers {
		d := &drain{Broker: b, ledger: l, connections: map[string]*amqp.Connection{}, consumers: map[queueName]*amqp.Channel{}}
		defer d.close()
		drains = append(drains, d)
	}
	step := func() (err error) {
		for _, d := range drains {
			err = errors.Join(err, d.step())
		}
		return err
	}
	err = l.await(ctx, brokers, step, func() (err error) {
		fates, err = l.Judge()
		return err
	})
	return fates, err
}

// AwaitRest waits until the logs stop growing. It finds the loops that a willing consumer would end.
func (l *Ledger) AwaitRest(ctx context.Context, b Broker) error {
	nothing := func() error { return nil }
	return l.await(ctx, []Broker{b}, nothing, nothing)
}

// await repeats step until that succeeds, the logs are quiet, and verdict succeeds too.
func (l *Ledger) await(ctx context.Context, brokers []Broker, step, verdict func() error) error {
	// The timeout is counted in polls as well, so that it does not pass while this process is not running.
	deadline, minPolls := time.Now().Add(brokers[0].Timeout), 2*loopPolls
	for polls, quiet, before := 1, 0, 0; ; polls++ {
		stepErr := step()
		records, err := l.readLogs(brokers)
		if err == nil && records != before {
			before, err = records, errGrowing
		}
		if quiet++; err != nil || stepErr != nil {
			quiet = 0
		}
		switch late := polls > minPolls && time.Now().After(deadline); {
		case quiet == 0 && late:
			return errors.Join(stepErr, err, verdict())
		case quiet == quietPolls:
			if err := verdict(); err == nil || late || errors.Is(err, ErrLoop) {
				return err
			}
			quiet = 0
		case polls%loopPolls == 0:
			if _, err := l.Judge(); errors.Is(err, ErrLoop) {
				return err
			}
		}
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-time.After(pollInterval):
		}
	}
}
