package measure

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/millrace-mq/millrace/benchmarks/contender"
	"github.com/millrace-mq/millrace/benchmarks/internal/lab"
)

const (
	agedClients  = 4
	agedBodySize = 4096
	agedTimeout  = 2 * time.Minute // a broker that takes longer counts as blocked for good
)

// agedBodies are made in advance, since formatting JSON costs more than the broker's work. A compressed block hardly ever has one twice.
var agedBodies = sync.OnceValue(func() (bodies [][]byte) {
	random := rand.New(rand.NewPCG(1, 1))
	for range 2 * distinctBytes / agedBodySize {
		bodies = append(bodies, order(random, agedBodySize))
	}
	return bodies
})

// series is the numbered messages of a stream or queue. Each body follows from its number, so a reader can check every byte.
type series struct {
	name     string
	id       uint64
	sent     uint64
	isNoise  bool   // its bodies do not compress
	expected []byte // check's buffer
}

func (s *series) appendBody(dst []byte, n uint64) []byte {
	unique, bodies := scatter(s.id<<48|n), agedBodies()
	if s.isNoise {
		return append(dst, noise()[unique%uint64(len(noise())-agedBodySize):][:agedBodySize]...)
	}
	orderID := len(dst) + len(`{"event":"order.created","id":"`)
	dst = append(dst, bodies[unique%uint64(len(bodies))]...)
	hex.Encode(dst[orderID:], binary.BigEndian.AppendUint64(nil, unique))
	return dst
}

func (s *series) check(body []byte, n uint64) error {
	s.expected = s.appendBody(s.expected[:0], n)
	if n >= s.sent || !bytes.Equal(body, s.expected) {
		return fmt.Errorf("%w: %s has another message in the place of number %d", lab.ErrMessages, s.name, n)
	}
	return nil
}

// tally says what has become of messages.
type tally struct{ acked, dropped, kept uint64 }

// agedLoad is a client's streams or its queues. One goroutine publishes and reads in turns, so the mix and the readers' lag are the
// same at any speed. Its connections end with the context that it was opened with.
type agedLoad interface {
	// publish sends a batch, and waits for its confirms.
	publish(context.Context) (messages int, err error)
	// read lets the readers advance to their lag.
	read(context.Context) error
	// audit reads what the broker still has. It fails if a message is missing that no limit has dropped.
	audit(context.Context, *tally) error
}

// run applies the load, and then accounts for its messages.
func (r *agedRun) run(ctx context.Context, meter *contender.Meter) (err error) {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	var clients [agedClients][]agedLoad
	for i := range clients {
		if clients[i], err = r.openClient(ctx, i); err != nil {
			return err
		}
	}
	if r.kind == withQueues {
		if r.past, err = r.openPast(ctx); err != nil {
			return err
		}
	}
	agedBodies()
	if r.atBegin, err = r.readCounters(); err != nil {
		return err
	}
	if err := meter.Begin(); err != nil {
		return err
	}
	r.driveAll(ctx, clients[:], fail)
	r.usage, err = meter.End()
	if err := cmp.Or(context.Cause(ctx), err); err != nil {
		return err
	}
	if err := r.awaitRetention(ctx); err != nil {
		return err
	}
	fmt.Fprintln(r.progress, "reading back what the broker has kept")
	for _, loads := range clients {
		for _, load := range loads {
			if err := load.audit(ctx, &r.tally); err != nil {
				return err
			}
		}
	}
	if found, confirmed := r.acked+r.dropped+r.kept, uint64(r.published/agedBodySize); found != confirmed {
		return fmt.Errorf("%w: %d of %d are accounted for", lab.ErrMessages, found, confirmed)
	}
	return nil
}

// driveAll runs the clients, and the quiet queue beside them. fail must end ctx.
func (r *agedRun) driveAll(ctx context.Context, clients [][]agedLoad, fail func(error)) {
	var running, trickling sync.WaitGroup
	for _, loads := range clients {
		running.Go(func() {
			if err := r.drive(ctx, loads); err != nil {
				fail(err)
			}
		})
	}
	done := make(chan struct{})
	if r.past != nil {
		trickling.Go(func() {
			if err := r.past.trickle(ctx, done); err != nil {
				fail(err)
			}
		})
	}
	running.Wait()
	close(done)
	trickling.Wait()
}

// awaitRetention waits while the broker frees space. RabbitMQ's retention can fall behind, and a reader that it overtakes gets no more messages.
func (r *agedRun) awaitRetention(ctx context.Context) error {
	for before := int64(-1); ; {
		free, err := r.volume.Free()
		if err != nil || free <= before {
			return err
		}
		before = free
		if err := lab.Sleep(ctx, 2*time.Second); err != nil {
			return err
		}
	}
}

func (r *agedRun) openClient(ctx context.Context, number int) ([]agedLoad, error) {
	streams, err := r.openStreams(ctx, number)
	if err != nil || r.kind != withQueues {
		return []agedLoad{streams}, err
	}
	queues, err := r.openQueues(ctx, number)
	return []agedLoad{streams, queues}, err
}

// drive runs one client until all clients together have published enough.
func (r *agedRun) drive(ctx context.Context, loads []agedLoad) error {
	for turn := 0; ; turn++ {
		load, began := loads[turn%len(loads)], time.Now()
		messages, err := load.publish(ctx)
		if err != nil {
			return fmt.Errorf("publish: %w", err)
		}
		took := time.Since(began)
		done, err := r.record(int64(messages)*agedBodySize, took)
		if done || err != nil {
			return err
		}
		if err := load.read(ctx); err != nil {
			return fmt.Errorf("read: %w", err)
		}
		if err := lab.Sleep(ctx, r.pause(messages)); err != nil {
			return err
		}
	}
}

// pause returns how long a client must wait after a batch to keep to the rate. Clients make up for at most a second.
func (r *agedRun) pause(messages int) time.Duration {
	if r.rate <= 0 {
		return 0
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	wait := max(time.Until(r.due), -time.Second) + time.Duration(messages)*agedBodySize*time.Microsecond/time.Duration(r.rate)
	r.due = time.Now().Add(wait)
	return wait
}
