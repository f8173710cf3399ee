package load

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"sync"
	"time"

	"github.com/millrace-mq/millrace/internal/client"
)

const (
	// defaultTopicWindow is the window at QoS 1 and 2 of a workload that has none.
	defaultTopicWindow = 1000
	// packetIDs is the number of packet identifiers, and so the largest window.
	packetIDs = 65535
	// dropTime is the pause in deliveries after which missing QoS 0 messages count as dropped.
	dropTime = 2 * time.Second
	// markTries is how often the end mark is sent to a session. A broker may drop it while the session is full.
	markTries = 3
)

// OverMQTT makes the workload use MQTT 3.1.1. Its queues become topics, and each consumer gets all messages of one topic. Settings
// that only AMQP has are dropped.
func (w *Workload) OverMQTT(qos uint8) {
	w.mqtt, w.qos, w.AMQP1, w.AMQP010, w.Stream = true, qos, false, false, false
	w.Mode, w.Exchange, w.AutoAck, w.AckEvery, w.StopReading = ModeFlow, ExchangeDefault, qos == 0, 1, false
	w.Connections, w.Prefill, w.IdleBindings, w.ConsumerRate, w.WarmUp = 0, 0, 0, 0, 0
	w.Arguments, w.Headers, w.Label, w.BindingKeys, w.RoutingKeys = nil, nil, nil, nil, nil
	w.Window = min(cmp.Or(w.Window, defaultTopicWindow), packetIDs)
	if qos == 0 {
		w.Window, w.Batches = min(w.Window, 0), false // a negative window stays invalid
	}
}

// lossy reports whether the protocol lets the broker drop messages.
func (w *Workload) lossy() bool { return w.mqtt && w.qos == 0 }

// sessions is the [manager] of an MQTT run. With Reconnect, consumers have persistent sessions. Producers never need one, since they
// send nothing twice.
type sessions struct {
	w         *Workload
	name      string // unique; begins the run's topics and client identifiers
	consumers []session
}

// session is the state of a client that outlasts its connections. The reader of the current connection owns it.
type session struct {
	id         string
	persistent bool
	subscribed bool
	unreleased map[uint16]bool // the QoS 2 deliveries that await their PUBREL, if the session is persistent
	drained    bool            // the end mark has arrived
}

func newSessions(w *Workload) *sessions {
	s := &sessions{w: w, name: "millrace-bench-" + strconv.FormatInt(time.Now().UnixNano(), 36)}
	for i := range w.Consumers {
		s.consumers = append(s.consumers, session{id: fmt.Sprint(s.name, "-consumer-", i), persistent: w.Reconnect, unreleased: map[uint16]bool{}})
	}
	return s
}

func (s *sessions) topic(queue int) []byte { return fmt.Append(nil, s.name, "/", queue) }

// dialLink opens link number index of count. The consumers come first.
func (s *sessions) dialLink(ctx context.Context, a client.Address, index, count int) (*link, error) {
	own := &session{id: fmt.Sprint(s.name, "-producer-", index-len(s.consumers))}
	if index < len(s.consumers) {
		own = &s.consumers[index]
	}
	l, err := s.dial(ctx, a, own, readSizeOf(count))
	if err != nil {
		return nil, err
	}
	if s.w.Reconnect {
		keepAlive(l.ping)
	}
	return l.link, nil
}

// clean connects with a clean session and disconnects, which leaves nothing of a client at the broker.
func (s *sessions) clean(ctx context.Context, a client.Address, id string) error {
	l, err := s.dial(ctx, a, &session{id: id}, leastReadSize)
	if err == nil {
		l.leave()
	}
	return err
}

func (s *sessions) reach(ctx context.Context, a client.Address, patience time.Duration) error {
	return reachBy(ctx, a, patience, "MQTT", func(ctx context.Context) error { return s.clean(ctx, a, s.name) })
}

// declare has nothing to do, because each consumer makes its own session.
func (*sessions) declare(context.Context, client.Address) error { return nil }

func (*sessions) count(context.Context, client.Address) ([]uint64, error) {
	return nil, errors.New("MQTT cannot count a session's messages")
}

func (s *sessions) remove(ctx context.Context, a client.Address) error {
	var removers sync.WaitGroup
	faults := make([]error, dialling)
	for first := range faults {
		removers.Go(func() {
			for i := first; i < len(s.consumers) && faults[first] == nil; i += dialling {
				faults[first] = s.clean(ctx, a, s.consumers[i].id)
			}
		})
	}
	removers.Wait()
	return cmp.Or(faults...)
}

// readSessions returns what waits for each consumer of a topic. MQTT cannot browse, so this consumes the messages.
func (in *inspection) readSessions(ctx context.Context, queue int) (found remains) {
	for i := queue; i < len(in.sessions.consumers); i += in.Workload.Queues {
		own, c := &in.sessions.consumers[i], in.newReader(queue)
		if own.persistent && !in.Workload.lossy() && in.err == nil {
			in.err = in.manage(ctx, func(a client.Address) error { return in.sessions.drain(ctx, a, own, c) })
		}
		found.readers = append(found.readers, remains{queued: c.ledger, complete: own.drained})
	}
	return found
}

// drain resumes a session, and reads up to the end mark.
func (s *sessions) drain(ctx context.Context, a client.Address, own *session, c *consumer) error {
	l, err := s.dial(ctx, a, own, readSize)
	if err != nil {
		return err
	}
	defer l.leave()
	err = l.adopt([]end{c}, s.w)
	for try := uint16(1); try <= markTries && err == nil && !own.drained; try++ {
		l.conn.SetTimeout(client.CallTimeout)
		for err = l.sendEndMark(c, try); err == nil && !own.drained; {
			l.conn.SetTimeout(endOfQueue)
			if err = l.conn.Fill(); err == nil {
				_, err = l.handleInput()
			}
		}
		if errors.Is(err, os.ErrDeadlineExceeded) {
			err = nil
		}
	}
	return err
}
