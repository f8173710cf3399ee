package republish

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"sync"
	"time"

	"github.com/millrace-mq/millrace/internal/client"
	"github.com/millrace-mq/millrace/internal/message/xnative"
	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/archive"
)

// Config is what a Sender does with messages.
type Config struct {
	Address client.Address
	Product string // what it calls itself
	Route   Route
	Declare bool // makes queues that are missing, durable ones
	// Known finds out how a queue that is missing was declared, and what was bound to it; it may know more later. nil knows
	// none.
	Known  func(queue string) (archive.Declaration, bool)
	Pace   Pace
	Window int  // publishes that may wait for their confirm; 0 is 1000
	Stamp  bool // adds the headers that tell number and time
	// WithoutUserID leaves the user-id property out, which brokers compare with who is logged in.
	WithoutUserID bool
	// DeadLetters sends also what the broker itself had published again when it dead-lettered a message; only where
	// messages go as they were published, see Route.
	DeadLetters bool
	// AllowUnrouted lets a rehearsal pass messages for missing queues of the default exchange.
	AllowUnrouted bool
	// Force sends messages also where they lose their routing keys, or where the broker follows their CC and BCC headers again.
	Force bool
	// Spares makes Millrace refuse a message for which a queue would drop its oldest.
	Spares bool
	// Replay, unless it is empty, has Millrace treat the messages as a replay, and names their source in its audit trail.
	Replay string
	// Feed, unless it is empty, is added to a header of each message, by which [Config.IsOwnCopy] knows it. It needs Stamp.
	Feed string
	// Name is that of the connections; empty is Product.
	Name string
	// Progress is the file that is kept true; "" is none. Begin is what it said before.
	Progress string
	Begin    Progress
	// Confirmed is told of so many more messages that are confirmed; Blocked why the broker takes none, and "" when it
	// does again. They may be nil. Blocked is called by another goroutine.
	Confirmed func(messages int64)
	Blocked   func(reason string)
	// Connect opens the connections to Address; nil is [client.Connect].
	Connect func(context.Context, client.Address) (net.Conn, error)
}

// LeavesOut reports whether a message is not sent: a dead letter or a message that an exchange forwarded, where messages go as
// they were published. The broker makes these copies again.
func (c *Config) LeavesOut(m *archive.Message) bool {
	return m.Flags&(segment.FlagDeadLettered|segment.FlagForwarded) != 0 && c.SkipsCopies()
}

// SkipsCopies reports whether the copies that a broker has made of a message are left out.
func (c *Config) SkipsCopies() bool {
	return !c.DeadLetters && !c.Route.straight() && c.Route.Exchange == nil
}

// Result is what became of messages.
type Result struct {
	Messages   uint64            // that were confirmed, once for all their queues
	Publishes  uint64            // made for them
	BodyBytes  uint64            // of those messages
	Unrouted   map[string]uint64 // that reached no queue, by exchange and key in words
	Duplicates uint64            // that deduplication has dropped; only Millrace tells, and only in a replay
	Nowhere    uint64            // that have no queue to go to
	Letters    uint64            // dead letters that were left out
	Last       segment.LSN       // all up to this record are confirmed; 0: none
	Following  int               // how many messages of the record Last are not confirmed, if it is a bundle
	Ahead      []Arrival         // see [Progress.Ahead]
	Unbound    []Unbound         // bindings that could not be restored when their queues were declared
}

// Lost is how many messages reached no queue.
func (r *Result) Lost() (sum uint64) {
	for n := range maps.Values(r.Unrouted) {
		sum += n
	}
	return sum
}

// Add adds the counts of another result. Unrouted must not be nil.
func (r *Result) Add(other *Result) {
	r.Messages += other.Messages
	r.Publishes += other.Publishes
	r.BodyBytes += other.BodyBytes
	r.Duplicates += other.Duplicates
	r.Nowhere += other.Nowhere
	r.Letters += other.Letters
	for name, n := range other.Unrouted {
		r.Unrouted[name] += n
	}
}

// Arrived is how many messages have reached all their queues. It is a lower bound if messages were published once for each queue.
func (r *Result) Arrived() uint64 {
	return r.Messages - min(r.Messages, r.Lost()+r.Duplicates+r.Nowhere)
}

// Sender sends messages to a broker. One goroutine uses it.
type Sender struct {
	config    Config
	ctx       context.Context // of the connections
	hangUp    context.CancelFunc
	unhook    func() bool // from the caller's context
	target    *target
	publisher *client.Publisher
	schedule  schedule
	paced     time.Time // the last time given to schedule
	probes    probes

	waiting  []sent // for their confirm, in order
	arrivals arrivals
	progress Progress
	noted    time.Time // when the progress was saved
	since    int       // messages since confirms were looked at
	header   []byte    // memory of what is changed
	cleaned  []byte
	timed    []byte
	result   Result
	largest  []largeMessage // see fit

	mu struct { // a leaf
		sync.Mutex
		unrouted map[string]uint64
	}
}

// sent is a message that waits for its confirm.
type sent struct {
	tag       uint64 // of its last publish
	lsn       segment.LSN
	following int       // see [archive.Message.Following]
	ready     time.Time // see [archive.Message.Ready]
	bodyBytes int
}

const (
	// noteEvery is how often the progress is saved, and lookEvery after how many messages confirms are looked at.
	noteEvery = time.Second
	lookEvery = 64
	// manyUnrouted bounds the keys of messages that reached no queue.
	manyUnrouted = 1000
	// patience is how long an interrupted Sender waits for confirms.
	patience = 10 * time.Second
)

// Open connects. The context ends only what Open and Send wait for: Finish can still tell what was confirmed.
func Open(ctx context.Context, config Config) (*Sender, error) {
	config.Window = cmp.Or(config.Window, 1000)
	if config.Connect == nil {
		config.Connect = client.Connect
	}
	s := &Sender{config: config, schedule: schedule{pace: config.Pace}, progress: config.Begin, noted: time.Now()}
	s.arrivals = newArrivals(config.Begin.Ahead)
	s.mu.unrouted = map[string]uint64{}
	s.ctx, s.hangUp = context.WithCancel(context.WithoutCancel(ctx))
	stop := context.AfterFunc(ctx, s.hangUp)
	conn, err := s.connect()
	if !stop() && err == nil {
		err = context.Cause(ctx)
	}
	if err != nil {
		s.hangUp()
		return nil, err
	}
	// A broker that does not read any more holds up a write, for which no context is asked.
	s.unhook = context.AfterFunc(ctx, func() { conn.SetTimeout(patience) })
	return s, nil
}

func (s *Sender) connect() (*client.Conn, error) {
	config := client.Config{Product: s.config.Product, Name: cmp.Or(s.config.Name, s.config.Product)}
	var err error
	if s.target, err = newTarget(s.ctx, &s.config, config); err != nil {
		return nil, err
	}
	s.target.declared, s.target.force = s.config.Known, s.config.Force
	route := &s.config.Route
	switch { // what is known already is looked for before any message is read
	case route.Queue != "" && s.config.Declare && s.config.Known != nil: // how it was declared is known later
	case route.Queue != "":
		err = s.target.queue(route.Queue)
	case route.Exchange != nil:
		err = s.target.exchange(*route.Exchange)
	}
	if err != nil {
		return nil, err
	}
	config.Spares, config.Replay = s.config.Spares, s.config.Replay
	conn, err := client.DialWith(s.ctx, s.config.Address, config, s.config.Connect)
	if err != nil {
		return nil, err
	}
	s.publisher, err = client.NewPublisher(conn, client.PublisherConfig{
		Window: s.config.Window, Returned: s.returned, Blocked: s.config.Blocked,
	})
	return conn, err
}

// ToQueues says whether the next messages go to their queues; see Route.
func (s *Sender) ToQueues(are bool) { s.config.Route.Queues = are }

// Send sends a message when it is due; nothing of it is kept. An error ends the sending; call Finish all the same.
func (s *Sender) Send(ctx context.Context, m *archive.Message) error {
	if s.config.LeavesOut(m) {
		s.result.Letters++
		return nil
	}
	if m.Ready.IsZero() || m.Time.After(s.paced) { // a scheduled message may follow newer ones
		s.paced = m.Time
	}
	if err := s.rest(ctx, s.paced); err != nil {
		return err
	}
	return s.prepareAndPublish(ctx, m)
}

func (s *Sender) prepareAndPublish(ctx context.Context, m *archive.Message) error {
	header, err := amqp.ParseHeader(m.Header)
	if err == nil && header.BodySize != uint64(len(m.Body)) {
		err = fmt.Errorf("the header gives a body size of %d bytes, but the body has %d", header.BodySize, len(m.Body))
	}
	if err != nil {
		return fmt.Errorf("message of record %d: %w", m.LSN, err)
	}
	p := client.Publishing{Body: m.Body, Mandatory: true}
	if s.config.Replay != "" && m.LSN != 0 && s.target.conn.Replays() {
		p.Stamp = amqp.ReplayedRecord{LSN: uint64(m.LSN), Time: m.Time.Add(-m.Lag).UnixMilli(), Offset: max(m.Part, 1) - 1}.Stamp()
	}
	if p.Header, err = s.edit(m, &header); err != nil {
		return fmt.Errorf("message of record %d: %w", m.LSN, err)
	}
	if p.Header, err = s.fit(m, p.Header); err != nil {
		return err
	}
	return s.publish(ctx, m, &header, p)
}

// edit returns the content header to send.
func (s *Sender) edit(m *archive.Message, header *amqp.Header) ([]byte, error) {
	raw := m.Header
	if xnative.FromMQTT(header, m.Flags) {
		converted, err := convertMQTT(header)
		if err != nil {
			return nil, err
		}
		*header, raw = converted, converted.Raw
	}
	if s.config.WithoutUserID && header.Has(amqp.PropertyUserID) {
		s.cleaned = header.AppendWithout(s.cleaned[:0], amqp.PropertyUserID)
		raw = s.cleaned
		without, err := amqp.ParseHeader(raw)
		if err != nil {
			return nil, err
		}
		*header = without
	}
	var err error
	if s.timed, err = keepDueTime(s.timed[:0], m, header); err != nil {
		return nil, err
	}
	if len(s.timed) > 0 {
		raw = s.timed
	}
	if !s.config.Stamp {
		return raw, nil
	}
	s.header, err = stamp(s.header[:0], m, header, s.config.Feed)
	return s.header, err
}

// rest waits until a message is due. Meanwhile what was sent is confirmed and noted.
func (s *Sender) rest(ctx context.Context, recorded time.Time) error {
	for wait := s.schedule.wait(time.Now(), recorded); wait > time.Millisecond; {
		if err := s.publisher.Flush(); err != nil {
			return s.explain(err)
		}
		began := time.Now()
		select {
		case <-time.After(min(wait, noteEvery/2)):
		case <-ctx.Done():
			return context.Cause(ctx)
		}
		wait -= time.Since(began)
		if err := s.note(false); err != nil {
			return err
		}
	}
	return nil
}

// publish sends a message to each of its places.
func (s *Sender) publish(ctx context.Context, m *archive.Message, header *amqp.Header, p client.Publishing) error {
	placed := false
	queues := []string{""}
	if s.config.Route.Queues {
		queues = m.Queues
	}
	for _, queue := range queues {
		sent, err := s.once(m, queue, func() (uint64, error) { return s.publishFor(ctx, queue, m, header, p) })
		if placed = placed || sent; err != nil {
			return err
		}
	}
	if s.target.rehearsing {
		return nil
	}
	if !placed {
		s.result.Nowhere++
	}
	// A message without a publish of its own counts as confirmed with the one before.
	s.waiting = append(s.waiting, sent{s.result.Publishes, m.LSN, m.Following, m.Ready, len(m.Body)})
	if s.since++; s.since < lookEvery {
		return nil
	}
	return s.note(false)
}

// publishFor publishes a message once: for one of its queues if the route is [Route.Queues], and otherwise for all.
func (s *Sender) publishFor(ctx context.Context, queue string, m *archive.Message, header *amqp.Header, p client.Publishing) (uint64, error) {
	switch r := &s.config.Route; {
	case r.Queues:
		return s.toQueue(ctx, queue, m, header, p)
	case r.Queue != "":
		return s.toQueue(ctx, r.Queue, m, header, p)
	case r.Exchange == nil && r.Key == nil && m.Exchange == "" && m.Flags&segment.FlagMoved != 0 && len(m.Queues) == 1:
		// It was moved directly to its queue, which its key need not name.
		tag, err := s.toQueue(ctx, m.Queues[0], m, header, p)
		if errors.Is(err, ErrNoQueue) && !copies(header) {
			p.Keys = amqp.MakeKeys("", m.Queues[0]) // the broker returns it, like any other that reaches no queue
			return s.send(ctx, p)
		}
		return tag, err
	}
	return s.toExchange(ctx, m, header, p)
}

func (s *Sender) toQueue(ctx context.Context, name string, m *archive.Message, header *amqp.Header, p client.Publishing) (_ uint64, err error) {
	if err := s.target.queue(name); err != nil || s.target.rehearsing && s.target.missing[name] {
		return 0, err
	}
	if p.Keys, p.Ticket, err = s.target.keys(name, m.Key, copies(header)); err != nil {
		return 0, err
	}
	p.Ticket = s.withDue(p.Ticket, m, name)
	return s.send(ctx, p)
}

func (s *Sender) toExchange(ctx context.Context, m *archive.Message, header *amqp.Header, p client.Publishing) (uint64, error) {
	r, exchange, key := &s.config.Route, m.Exchange, m.Key
	if r.Exchange != nil {
		exchange = *r.Exchange
	}
	if r.Key != nil {
		key = *r.Key
	}
	if err := s.target.exchange(exchange); err != nil {
		return 0, err
	}
	switch {
	case s.target.conn.Transfers() && namesTransaction(header): // a publish would be held until a decision that never comes
		p.Ticket = amqp.TicketToExchange
	case s.target.conn.Transfers() && xnative.FromMQTT(header, m.Flags) && copies(header): // in MQTT they are ordinary properties
		p.Ticket = amqp.TicketToExchange
	case s.wouldWaitAgain(m, header) && !copies(header): // a ticket would not follow CC and BCC
		p.Ticket = amqp.TicketToExchange
	case r.Exchange == nil && r.Key == nil && m.Flags&segment.FlagMoved == 0: // the publish is repeated, with its copies
	case s.target.conn.Transfers():
		p.Ticket = amqp.TicketToExchange
	case copies(header) && !s.config.Force:
		return 0, fmt.Errorf("a message has a CC or BCC header, and %s would send copies to those keys again: use --to-queue, or --force to allow that",
			s.config.Address.Host)
	}
	p.Keys, p.Ticket = amqp.MakeKeys(exchange, key), s.withDue(p.Ticket, m, "")
	return s.send(ctx, p)
}

func (s *Sender) send(ctx context.Context, p client.Publishing) (uint64, error) {
	if s.target.rehearsing {
		return 0, s.tryOut(ctx, p)
	}
	tag, err := s.publisher.Publish(ctx, p)
	if err != nil {
		return 0, s.explain(err)
	}
	s.result.Publishes = tag
	return tag, nil
}

// Require makes sure that a queue is there to which messages will go.
func (s *Sender) Require(queue string) error { return s.target.queue(queue) }

// Check returns an error unless a queue is certain to take that many messages now. Only Millrace can tell.
func (s *Sender) Check(queue string, messages uint32) error {
	if !s.target.conn.Transfers() {
		return errors.New("the broker cannot confirm in advance that it will accept the messages")
	}
	err := s.target.check(queue, messages)
	if closed, ok := errors.AsType[*client.Closed](err); ok {
		return errors.New(closed.Text)
	}
	return err
}

// Published is the number of the last publish.
func (s *Sender) Published() uint64 { return s.result.Publishes }

// Stored waits for outstanding confirms after an error. It returns a function that reports whether a publish is certain to be in a queue.
func (s *Sender) Stored(ctx context.Context) func(publish uint64) bool {
	confirmed := s.publisher.Outcomes(ctx)
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.mu.unrouted) > 0 { // a returned message is confirmed too, and does not say which publish it was
		return func(uint64) bool { return false }
	}
	return confirmed
}

// Confirm waits until all sent messages are confirmed. Unless AllowUnrouted is set, it fails if one was unroutable, so the caller may delete
// the originals once it returns nil.
func (s *Sender) Confirm(ctx context.Context) error {
	if err := s.publisher.Wait(ctx); err != nil {
		return s.explain(err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for name := range s.mu.unrouted {
		if !s.config.AllowUnrouted {
			return fmt.Errorf("a message reached no queue: %s", name)
		}
	}
	return s.note(false)
}

// explain adds what is to be done to an error of the broker's.
func (s *Sender) explain(err error) error {
	var closed *client.Closed
	var refused *client.Refused
	switch {
	case errors.As(err, &closed) && s.tooLarge(closed.Text) != "":
		return fmt.Errorf("%s: %w", s.tooLarge(closed.Text), err)
	case errors.As(err, &closed) && closed.Code == amqp.PreconditionFailed:
		return fmt.Errorf("%w; if user_id is the cause, log in as a user with the impersonator tag or use --without-user-id", err)
	case errors.As(err, &refused):
		for _, m := range s.waiting {
			if m.tag >= refused.Tag && m.lsn != 0 { // from a queue: it has no record
				return fmt.Errorf("message of record %d: %w", m.lsn, err)
			}
		}
	}
	return err
}

// returned counts a message that reached no queue. The publisher's goroutine calls it.
func (s *Sender) returned(keys amqp.Keys, _ amqp.ReplyCode, _ string) {
	exchange, key := keys.Split()
	name := fmt.Sprintf("exchange %q, key %q", exchange, key)
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, known := s.mu.unrouted[name]; !known && len(s.mu.unrouted) >= manyUnrouted {
		name = "others"
	}
	s.mu.unrouted[name]++
}

// note takes notice of what has been confirmed, and saves the progress when it is time.
func (s *Sender) note(now bool) error {
	s.since = 0
	confirmed, n := s.publisher.Confirmed(), 0
	for n < len(s.waiting) && s.waiting[n].tag <= confirmed {
		m := &s.waiting[n]
		if m.lsn >= max(s.result.Last, s.config.Begin.LSN) {
			s.progress.Following, s.result.Following = m.following, m.following
		}
		if !m.ready.IsZero() && s.progress.Scheduled != nil {
			s.progress.Scheduled = &Place{m.ready.UTC(), m.lsn}
		}
		s.result.Last = max(s.result.Last, m.lsn)
		s.result.BodyBytes += uint64(m.bodyBytes)
		n++
	}
	if n > 0 {
		s.waiting = append(s.waiting[:0], s.waiting[n:]...)
		s.result.Messages += uint64(n)
		s.arrivals.forget(s.result.Messages)
		if s.config.Confirmed != nil {
			s.config.Confirmed(int64(n))
		}
	}
	if s.config.Progress == "" || !now && time.Since(s.noted) < noteEvery {
		return nil
	}
	s.noted = time.Now()
	s.progress.Ahead = s.arrivals.list()
	s.progress.LSN = max(s.config.Begin.LSN, s.result.Last)
	s.progress.Messages = s.config.Begin.Messages + s.result.Messages
	s.progress.Updated = s.noted.UTC().Truncate(time.Second)
	return s.progress.Save(s.config.Progress)
}

// countDuplicates asks for the duplicates of a replay.
func (s *Sender) countDuplicates() error {
	if s.config.Replay == "" || s.result.Publishes == 0 || !s.target.conn.Replays() {
		return nil
	}
	soon, cancel := context.WithTimeout(s.ctx, client.CallTimeout)
	defer cancel()
	n, err := s.publisher.Duplicates(soon)
	s.result.Duplicates = uint64(n)
	return err
}

// Finish waits for what is not confirmed yet, saves the progress and ends the connections. When the context has ended, or
// ends meanwhile, it waits no longer than a few seconds. The result is true whatever the error is.
func (s *Sender) Finish(ctx context.Context) (Result, error) {
	err := s.publisher.Wait(ctx)
	if ctx.Err() != nil && errors.Is(err, context.Cause(ctx)) {
		soon, cancel := context.WithTimeout(s.ctx, patience)
		err = s.publisher.Wait(soon)
		cancel()
	}
	_, refused := errors.AsType[*client.Refused](err)
	if refused { // RabbitMQ refuses at once, and confirms earlier publishes later
		soon, cancel := context.WithTimeout(s.ctx, patience)
		s.arrivals.keep(s.publisher.Outcomes(soon))
		cancel()
	}
	if err == nil || refused {
		err = cmp.Or(err, s.countDuplicates())
	}
	if err == nil && s.config.Declare && s.config.Route.Queue != "" {
		err = s.target.queue(s.config.Route.Queue) // also if no message has gone there
	}
	err = errors.Join(s.explain(err), s.note(true), s.target.bindAll())
	s.result.Unbound, s.result.Ahead = s.target.unbound, s.arrivals.list()
	if err == nil {
		err = s.publisher.Close()
	} else {
		s.publisher.HangUp()
	}
	err = errors.Join(err, s.target.close())
	s.unhook()
	s.hangUp()
	if errors.Is(err, context.DeadlineExceeded) {
		err = fmt.Errorf("%s not confirmed in time", units.Count(len(s.waiting), "message"))
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.result.Unrouted = s.mu.unrouted
	return s.result, err
}
