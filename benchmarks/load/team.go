package load

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/millrace-mq/millrace/internal/chans"
	"github.com/millrace-mq/millrace/internal/client"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

// The instances of a run have the same workload, and take its connections in turn. Each has an exclusive queue at the broker, to which all
// others keep sending their status. A status replaces all earlier ones, so a broken connection loses nothing.

const (
	maxInstances = 32
	// joinPatience multiplies the patience while instances wait for each other to be started.
	joinPatience = 10
	// maxSkew is how far an instance's clock may be behind the first one's.
	maxSkew = time.Second
)

// step is how far an instance has come.
type step int

const (
	joined    step = iota + 1
	declared       // the first instance has declared the queues
	opened         // its consumers have begun
	published      // its producers have ended, so their totals are final
	finished       // its connections have ended
)

// status is what an instance tells the others.
type status struct {
	Instance int
	Workload string // a hash
	Epoch    time.Time
	Step     step
	Failure  string
	Totals   totals

	heard time.Time
}

// team is one instance's view of all.
type team struct {
	workload *Workload
	patience time.Duration
	news     chan struct{} // the own status has a new step
	heard    chan struct{} // another status has arrived
	stop     context.CancelFunc
	talking  sync.WaitGroup

	mu  sync.Mutex // a leaf
	all []status   // by instance; the own one too
}

// instanceFailed is the error of an instance that ends because of another.
type instanceFailed struct{ error }

// hash tells workloads apart that cannot belong to one run.
func (w *Workload) hash() string {
	text, _ := json.Marshal(w) // it has only plain values
	return fmt.Sprintf("%x", sha256.Sum256(text))
}

// owns reports whether this instance opens a link.
func (w *Workload) owns(link int) bool { return w.Instances == 0 || link%w.Instances == w.Instance }

// leads reports whether this instance declares and deletes the queues.
func (w *Workload) leads() bool { return w.Instance == 0 }

func (w *Workload) inbox(instance int) string {
	return ownPrefix + w.Run + ".instance." + strconv.Itoa(instance+1)
}

// join waits for all instances, and takes the first one's clock. Unless m.team stays nil, the caller must call leave.
func (m *Measurement) join(ctx context.Context) error {
	w := &m.Workload
	t := &team{workload: w, patience: m.Patience, news: make(chan struct{}, 1), heard: make(chan struct{}, 1), all: make([]status, w.Instances)}
	t.all[w.Instance] = status{Instance: w.Instance, Workload: w.hash(), Epoch: m.clock.epoch, Step: joined}
	lasting := context.WithoutCancel(ctx) // the others must hear of an interrupt
	c, err := t.connect(lasting, m.nodes[m.node])
	if client.ClosedWith(err, amqp.ResourceLocked) {
		return fmt.Errorf("instance %d of the run %s is running already", w.Instance+1, w.Run)
	} else if err != nil {
		return fmt.Errorf("open the queue through which the instances talk: %w", err)
	}
	stopped, stop := context.WithCancel(lasting)
	t.stop, m.team = stop, t
	t.talking.Go(func() {
		for try := 0; stopped.Err() == nil; try++ {
			if err == nil {
				t.talk(stopped, c)
			}
			if chans.Sleep(stopped, sampleEvery) {
				c, err = t.connect(lasting, m.nodes[try%len(m.nodes)])
			}
		}
		if err == nil {
			c.HangUp()
		}
	})
	if err := t.await(ctx, joined, joinPatience*t.patience); err != nil {
		return err
	}
	since := time.Since(t.statuses()[0].Epoch)
	if since < -maxSkew {
		return fmt.Errorf("this machine's clock is at least %v behind that of instance 1; synchronise the clocks", -since.Round(time.Millisecond))
	}
	m.clock = clock{time.Now().Add(-since)}
	chans.Sleep(ctx, -since)
	return nil
}

func (t *team) connect(ctx context.Context, a client.Address) (*client.Conn, error) {
	c, err := reach(ctx, a, attemptTime)
	if err != nil {
		return nil, err
	}
	inbox := t.workload.inbox(t.workload.Instance)
	if _, err = call(c, &amqp.QueueDeclare{Queue: inbox, Exclusive: true}, amqp.QueueDeclareOkID); err == nil {
		_, err = call(c, &amqp.BasicConsume{Queue: inbox, ConsumerTag: consumerTag, NoAck: true}, amqp.BasicConsumeOkID)
	}
	c.SetTimeout(0)
	if err != nil {
		c.HangUp()
	}
	return c, err
}

// talk sends the own status and receives the others, until the connection breaks or has sent the last one.
func (t *team) talk(stopped context.Context, c *client.Conn) {
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		defer c.HangUp()
		t.listen(c)
	}()
	defer context.AfterFunc(stopped, func() { time.AfterFunc(leaveTime, c.HangUp) })()
	for last := false; !last && !chans.Closed(ended); {
		last = stopped.Err() != nil
		body, _ := json.Marshal(t.statuses()[t.workload.Instance]) // it has only plain values
		var out []byte
		for other := range t.workload.Instances {
			if other != t.workload.Instance {
				out = amqp.AppendMethod(out, client.FirstChannel, &amqp.BasicPublish{Keys: amqp.MakeKeys("", t.workload.inbox(other))})
				out = amqp.AppendContent(out, client.FirstChannel, amqp.AppendHeader(nil, uint64(len(body)), &amqp.Properties{}), body, c.FrameMax())
			}
		}
		if last { // closing the channel waits for its publishes
			out = amqp.AppendMethod(out, client.FirstChannel, &amqp.ChannelClose{ReplyCode: amqp.ReplySuccess})
		}
		if c.Write(out) != nil {
			c.HangUp()
		}
		select {
		case <-t.news:
		case <-time.After(sampleEvery / 2):
		case <-stopped.Done():
		}
	}
	<-ended
}

func (t *team) listen(c *client.Conn) {
	var body []byte
	var size uint64
	for {
		f, ok, err := c.Next()
		switch {
		case err == nil && !ok:
			c.SetReadTimeout(t.patience)
			err = c.Fill()
		case err != nil:
		case f.Type == amqp.FrameHeader:
			size, err = peekBodySize(f.Payload)
			body = body[:0]
		case f.Type == amqp.FrameBody:
			if body = append(body, f.Payload...); uint64(len(body)) == size {
				t.hear(body)
			}
		case f.Type != amqp.FrameMethod:
		case amqp.PeekMethod(f.Payload) == amqp.ChannelCloseOkID:
			_ = c.Close() // all has been sent
			return
		default:
			err = client.CloseOf(f)
		}
		if err != nil {
			return
		}
	}
}

func (t *team) hear(body []byte) {
	s := status{heard: time.Now()}
	if json.Unmarshal(body, &s) != nil || s.Instance < 0 || s.Instance >= len(t.all) || s.Instance == t.workload.Instance {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.all[s.Instance] = s
	chans.Signal(t.heard)
}

func (t *team) statuses() []status {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Clone(t.all)
}

// tell changes the own status.
func (t *team) tell(change func(own *status)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	own := &t.all[t.workload.Instance]
	before := own.Step
	change(own)
	if own.Step != before {
		chans.Signal(t.news)
	}
}

// meet announces a step, and waits until all instances have reached it. It returns at once for a nil team.
func (t *team) meet(ctx context.Context, s step) error {
	if t == nil {
		return nil
	}
	t.tell(func(own *status) { own.Step = s })
	return t.await(ctx, s, never)
}

func (t *team) await(ctx context.Context, s step, limit time.Duration) error {
	for began := time.Now(); !t.reached(s) || s < finished && t.check() != nil; {
		if err := t.check(); err != nil && (s < finished || errors.Is(err, errStalled)) {
			return err
		}
		if time.Since(began) > limit {
			missing := slices.IndexFunc(t.statuses(), func(other status) bool { return other.Step < s })
			return fmt.Errorf("instance %d of the run %s has not answered within %v", missing+1, t.workload.Run, limit)
		}
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-t.heard:
		case <-time.After(sampleEvery):
		}
	}
	return nil
}

func (t *team) reached(s step) bool {
	return !slices.ContainsFunc(t.statuses(), func(other status) bool { return other.Step < s })
}

// check returns an error if another instance has a different workload, has failed or has gone silent.
func (t *team) check() error {
	all := t.statuses()
	for i, s := range all {
		switch {
		case i == t.workload.Instance || s.Step == 0:
		case s.Workload != all[t.workload.Instance].Workload:
			return fmt.Errorf("instance %d has another workload; give all instances the same flags", i+1)
		case s.Failure != "":
			return instanceFailed{fmt.Errorf("instance %d has failed: %s", i+1, s.Failure)}
		case s.Step < finished && time.Since(s.heard) > t.patience:
			return fmt.Errorf("%w: instance %d has been silent for %v", errStalled, i+1, t.patience)
		}
	}
	return nil
}

// exchange publishes the own totals, and returns the sum of the others.
func (t *team) exchange(own totals) (totals, error) {
	t.tell(func(s *status) { s.Totals = own })
	return t.others(), t.check()
}

func (t *team) others() totals {
	w := t.workload
	sum := totals{Sent: make([]uint64, w.Producers), Confirmed: make([]uint64, w.Producers), Delivered: make([]uint64, w.Queues)}
	for i, s := range t.statuses() {
		if i != w.Instance {
			sum.add(s.Totals)
		}
	}
	return sum
}

// finish tells the others that this instance's connections have ended.
func (t *team) finish(err error) {
	t.tell(func(own *status) {
		if own.Step = finished; err != nil && own.Failure == "" {
			own.Failure = err.Error()
		}
	})
}

// leave sends the last status, and closes the connection.
func (t *team) leave(err error) {
	t.finish(err)
	t.stop()
	t.talking.Wait()
}
