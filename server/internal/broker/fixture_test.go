package broker_test

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/amqp"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/group/grouptest"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/topology"
	"github.com/millrace-mq/millrace/wal"
)

// patience is how long a test waits for what must come.
const patience = 20 * time.Second

// fixture is a broker on a folder of its own, with the clients that a test connects to it.
type fixture struct {
	testing.TB
	cfg     broker.Config
	broker  *broker.Broker
	clients []*client
}

// open starts a broker that writes no checkpoint unless told to.
func open(t testing.TB) *fixture { return openWith(t, broker.Config{}) }

func openWith(t testing.TB, cfg broker.Config) *fixture {
	t.Helper()
	if _, benchmark := t.(*testing.B); !benchmark {
		cfg = withoutSyncs(cfg)
	}
	return openAt(t, t.TempDir(), cfg)
}

// openAt is openWith for a data folder of the caller's choice, with real syncs.
func openAt(t testing.TB, data string, cfg broker.Config) *fixture {
	t.Helper()
	cfg.Data = data
	if cfg.SegmentSize == 0 {
		cfg.SegmentSize = 256 << 10
	}
	if cfg.CheckpointEvery == 0 {
		cfg.CheckpointEvery = time.Hour
	}
	if cfg.Replicate == nil && cfg.Cluster == nil {
		cfg.Replicate = grouptest.Lag()
	}
	f := &fixture{TB: t, cfg: cfg}
	f.start()
	t.Cleanup(func() { f.stop() })
	return f
}

func (f *fixture) start() {
	f.Helper()
	b, err := broker.Open(f.cfg)
	if err != nil {
		f.Fatalf("open %s: %v", f.cfg.Data, err)
	}
	f.broker = b
}

// stop ends the clients and the broker, and checks what they leave on disk.
func (f *fixture) stop() {
	f.Helper()
	if f.broker == nil {
		return
	}
	for _, c := range f.clients {
		c.close()
	}
	f.clients = nil
	if err := f.broker.Close(); err != nil {
		f.Errorf("close: %v", err)
	}
	f.broker = nil
	f.verify()
}

func (f *fixture) verify() {
	f.Helper()
	report, err := wal.Verify(filepath.Join(f.cfg.Data, "log"))
	if err = errors.Join(err, report.Err()); err != nil {
		f.Errorf("log: %v", err)
	}
	store, err := index.Open(index.Config{Dir: filepath.Join(f.cfg.Data, "index"), FS: f.cfg.IndexFS})
	if err != nil {
		f.Errorf("index: %v", err)
		return
	}
	for _, err := range store.Check() {
		f.Errorf("index: %v", err)
	}
	if err := store.Close(); err != nil {
		f.Errorf("index: %v", err)
	}
}

// restart is a clean end and a new start.
func (f *fixture) restart() {
	f.Helper()
	f.stop()
	f.start()
}

// crash goes on with a copy of the folder, taken while the broker ran: what kill -9 would leave. The old
// broker and its clients are ended afterwards, out of sight.
func (f *fixture) crash(harm ...func(folder string)) {
	f.Helper()
	f.broker.FlushJournal()
	copied := f.copyData()
	f.stop()
	f.cfg.Data = copied
	for _, do := range harm {
		do(copied)
	}
	f.start()
}

func (f *fixture) copyData() string {
	f.Helper()
	tables := func() []string {
		names, _ := filepath.Glob(filepath.Join(f.cfg.Data, "index", "*.sst")) // the pattern is valid
		return names
	}
	for {
		to, first, before := filepath.Join(f.TempDir(), "copy"), f.broker.FirstInLog(), tables()
		err := os.CopyFS(to, os.DirFS(f.cfg.Data))
		// Otherwise the copied index needs what the copied log has recycled, or its manifest names a table that was not copied.
		if err == nil && f.broker.FirstInLog() == first && slices.Equal(tables(), before) {
			return to
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) { // a file was renamed meanwhile
			f.Fatalf("copy of the data folder: %v", err)
		}
	}
}

// loseIndex deletes the index.
func loseIndex(folder string) { os.RemoveAll(filepath.Join(folder, "index")) }

// client is a connection with one channel, and the sink that it is told things by.
type client struct {
	*broker.Connection
	f      *fixture
	ch     *broker.Session
	others []*broker.Session
	sink   *sink
	view   *wal.View
}

func (f *fixture) client() *client {
	f.Helper()
	return f.clientOf(f.user("guest", "guest"), "/")
}

// user logs in from this machine.
func (f *fixture) user(name, password string) *broker.User {
	f.Helper()
	login, err := f.broker.Login(access.Credentials{Name: name, Password: password}, true)
	if err != nil {
		f.Fatal(err)
	}
	return broker.UserOf(login)
}

// clientOf connects a user to a virtual host.
func (f *fixture) clientOf(user *broker.User, vhost string) *client {
	f.Helper()
	c := &client{f: f, sink: newSink(f.broker), view: f.broker.NewView()}
	var err error
	if c.Connection, err = f.broker.Connect(user, vhost, c.sink); err != nil {
		f.Fatal(err)
	}
	c.ch = f.openChannel(c.Connection, 1)
	f.clients = append(f.clients, c)
	return c
}

func (f *fixture) openChannel(c *broker.Connection, number uint16) *broker.Session {
	f.Helper()
	s, err := c.OpenSession(number)
	if err != nil {
		f.Fatal(err)
	}
	return s
}

// channel opens one more channel.
func (c *client) channel(number uint16) *broker.Session {
	s := c.f.openChannel(c.Connection, number)
	c.others = append(c.others, s)
	return s
}

// close ends the connection; closed channels may be closed again.
func (c *client) close() {
	if i := slices.Index(c.f.clients, c); i >= 0 {
		c.f.clients = slices.Delete(slices.Clone(c.f.clients), i, i+1)
	}
	for _, s := range append(c.others, c.ch) {
		s.Close()
	}
	c.Connection.Close()
	c.view.Release()
}

// queue declares a queue.
func (c *client) queue(d topology.QueueDeclaration) string {
	c.f.Helper()
	info, err := c.DeclareQueue(d)
	if err != nil {
		c.f.Fatalf("declare queue %q: %v", d.Name, err)
	}
	return info.Name
}

func (c *client) durable(name string) string {
	c.f.Helper()
	return c.queue(topology.QueueDeclaration{Name: name, Durable: true})
}

// durableBound declares a durable queue and binds it.
func (c *client) durableBound(exchange, queue, key string) {
	c.f.Helper()
	c.durable(queue)
	c.bind(exchange, queue, key)
}

// refusing declares a durable queue that refuses what is more than most.
func (c *client) refusing(name string, most int32) {
	c.f.Helper()
	c.queue(topology.QueueDeclaration{Name: name, Durable: true, Arguments: amqp.Table{
		"x-max-length": most, "x-overflow": "reject-publish",
	}})
}

func (c *client) exchange(d topology.ExchangeDeclaration) {
	c.f.Helper()
	if err := c.DeclareExchange(d); err != nil {
		c.f.Fatalf("declare exchange %q: %v", d.Name, err)
	}
}

func (c *client) durableExchange(name, kind string) {
	c.f.Helper()
	c.exchange(topology.ExchangeDeclaration{Name: name, Type: kind, Durable: true})
}

func (c *client) bind(exchange, queue, key string) {
	c.f.Helper()
	if err := c.BindQueue(exchange, queue, key, nil); err != nil {
		c.f.Fatalf("bind %q to %q: %v", queue, exchange, err)
	}
}

// publication makes a message whose body is cut into the given pieces.
func publication(exchange, key string, p amqp.Properties, pieces ...string) *message.Message {
	out := &message.Message{Keys: amqp.MakeKeys(exchange, key), Time: time.Now().UnixMilli()}
	size := 0
	for _, piece := range pieces {
		size += len(piece)
		out.Body = append(out.Body, []byte(piece))
	}
	header, err := amqp.ParseHeader(amqp.AppendHeader(nil, uint64(size), &p))
	if err != nil {
		panic(err)
	}
	out.Header = header
	return out
}

var persistent = amqp.Properties{DeliveryMode: amqp.Persistent}

// stage publishes on a channel without a flush.
func (c *client) stage(s *broker.Session, exchange, key string, p amqp.Properties, body string) (routed bool) {
	c.f.Helper()
	routed, err := s.Publish(publication(exchange, key, p, body))
	if err != nil {
		c.f.Fatalf("publish to %q: %v", exchange, err)
	}
	return routed
}

// send publishes persistent messages through the default exchange and flushes.
func (c *client) send(queue string, bodies ...string) {
	c.f.Helper()
	for _, body := range bodies {
		if !c.stage(c.ch, "", queue, persistent, body) {
			c.f.Fatalf("queue %q is not reached", queue)
		}
	}
	c.flush()
}

func (c *client) sendTransient(queue string, bodies ...string) {
	c.f.Helper()
	for _, body := range bodies {
		c.stage(c.ch, "", queue, amqp.Properties{}, body)
	}
	c.flush()
}

func (c *client) flush() {
	c.f.Helper()
	if err := c.Flush(); err != nil {
		c.f.Fatalf("flush: %v", err)
	}
}

// sendConfirmed publishes and waits until all is confirmed.
func (c *client) sendConfirmed(queue string, bodies ...string) {
	c.f.Helper()
	selectConfirms(c.f, c.ch)
	before := c.sink.confirmed(c.ch.Number)
	c.send(queue, bodies...)
	c.sink.await(c.f, "confirms", func() bool {
		return c.sink.confirmedLocked(c.ch.Number) >= before+uint64(len(bodies))
	})
}

func selectConfirms(t testing.TB, s *broker.Session) {
	t.Helper()
	if err := s.SelectConfirms(); err != nil {
		t.Fatal(err)
	}
}

// consume starts a consumer on the client's first channel.
func (c *client) consume(queueName string, consumer queue.Consumer) *queue.Consumer {
	c.f.Helper()
	if consumer.Session == nil {
		consumer.Session = c.ch.Session
	}
	if err := c.Consume(queueName, &consumer, func() {}); err != nil {
		c.f.Fatalf("consume %q: %v", queueName, err)
	}
	c.Handled()
	return &consumer
}

// ready is how many messages wait in the queue.
func (c *client) ready(name string) int {
	c.f.Helper()
	info, err := c.DeclareQueue(topology.QueueDeclaration{Name: name, Passive: true})
	if err != nil {
		c.f.Fatalf("look at %q: %v", name, err)
	}
	return info.Ready
}

func (c *client) exists(name string) bool {
	_, err := c.DeclareQueue(topology.QueueDeclaration{Name: name, Passive: true})
	return err == nil
}

// body reads a message's body from the log.
func (c *client) body(lsn segment.LSN) string {
	c.f.Helper()
	return string(c.stored(lsn).Body)
}

// received waits for n deliveries and describes them: body, and + for redelivered. They count as sent.
func (c *client) received(n int) string {
	c.f.Helper()
	c.sink.await(c.f, fmt.Sprintf("%d deliveries", n), func() bool { return len(c.sink.mu.deliveries) >= n })
	return c.described(c.sink.take())
}

func (c *client) described(ds []queue.Delivery) string {
	c.f.Helper()
	var words []string
	for _, d := range ds {
		word := c.body(d.LSN)
		if d.Redelivered {
			word += "+"
		}
		words = append(words, word)
		c.Outlet.Sent(1, int64(d.Size))
	}
	return strings.Join(words, " ")
}

// drain gets everything that is ready, in the words of received, and leaves it unsettled.
func (c *client) drain(queueName string) string {
	c.f.Helper()
	n := 0
	for {
		found, err := c.Take(queueName, c.ch, false)
		if err != nil {
			c.f.Fatalf("get from %q: %v", queueName, err)
		}
		if !found {
			return c.received(n)
		}
		n++
	}
}

func (c *client) ack(tag queue.Tag, multiple bool) {
	c.f.Helper()
	c.ch.Settle(0, tag, multiple, queue.Acked)
	c.flush()
}

// sink notes what the broker tells a connection.
type sink struct {
	broker *broker.Broker
	mu     struct {
		sync.Mutex
		deliveries []queue.Delivery
		confirms   []confirm
		returns    []string
		cancels    []string
		replies    []string
		refusals   []string
		closes     []string
		changed    chan struct{} // closed at the next change
	}
}

type confirm struct {
	channel  uint16
	seq      uint64
	multiple bool
	synced   segment.LSN // the log's watermark at that moment
}

func newSink(b *broker.Broker) *sink {
	s := &sink{broker: b}
	s.mu.changed = make(chan struct{})
	return s
}

func (s *sink) note(change func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change()
	close(s.mu.changed)
	s.mu.changed = make(chan struct{})
}

func (s *sink) Deliver(ds []queue.Delivery) {
	s.note(func() { s.mu.deliveries = append(s.mu.deliveries, ds...) })
}

func (s *sink) Confirm(channel uint16, seq uint64, multiple bool) {
	synced := s.broker.Synced()
	s.note(func() { s.mu.confirms = append(s.mu.confirms, confirm{channel, seq, multiple, synced}) })
}

func (s *sink) Return(frames []byte) {
	s.note(func() { s.mu.returns = append(s.mu.returns, string(frames)) })
}

func (s *sink) Refuse(channel uint16, seq uint64) {
	s.note(func() { s.mu.refusals = append(s.mu.refusals, fmt.Sprintf("%d:%d", channel, seq)) })
}

func (s *sink) Content(_ uint16, p *message.Message) []byte { return slices.Concat(p.Body...) }

func (s *sink) Reply(channel uint16, consumer string, tag queue.Tag, keys amqp.Keys, _ []byte) {
	s.note(func() {
		s.mu.replies = append(s.mu.replies, fmt.Sprintf("%d:%s:%d %s", channel, consumer, tag, keys.RoutingKey()))
	})
}

func (s *sink) Cancel(channel uint16, consumer string) {
	s.note(func() { s.mu.cancels = append(s.mu.cancels, fmt.Sprintf("%d:%s", channel, consumer)) })
}

func (s *sink) CloseSession(session *queue.Session, e *refusal.Error) {
	s.note(func() { s.mu.closes = append(s.mu.closes, fmt.Sprintf("%d: %s", session.Number, e.Text)) })
}

func (s *sink) Facts() *broker.Facts { return nil }

func (s *sink) CloseConnection(e *refusal.Error) {
	s.note(func() { s.mu.closes = append(s.mu.closes, e.Text) })
}

// await waits until the condition, asked with the sink's lock held, holds.
func (s *sink) await(t testing.TB, what string, condition func() bool) {
	t.Helper()
	deadline := time.After(patience)
	for {
		s.mu.Lock()
		holds, changed := condition(), s.mu.changed
		s.mu.Unlock()
		if holds {
			return
		}
		select {
		case <-changed:
		case <-deadline:
			t.Fatalf("no %s within %v", what, patience)
		}
	}
}

func (s *sink) take() []queue.Delivery {
	s.mu.Lock()
	defer s.mu.Unlock()
	taken := s.mu.deliveries
	s.mu.deliveries = nil
	return taken
}

func (s *sink) confirms() []confirm {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.mu.confirms)
}

func (s *sink) cancels() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return strings.Join(s.mu.cancels, " ")
}

func (s *sink) confirmed(channel uint16) uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.confirmedLocked(channel)
}

// confirmedLocked is the highest number confirmed on the channel.
func (s *sink) confirmedLocked(channel uint16) (seq uint64) {
	for _, c := range s.mu.confirms {
		if c.channel == channel {
			seq = max(seq, c.seq)
		}
	}
	return seq
}

func want[T any](t testing.TB, what string, got, want T) {
	t.Helper()
	if g, w := fmt.Sprint(got), fmt.Sprint(want); g != w {
		t.Errorf("%s: got %s, want %s", what, g, w)
	}
}

// wantError checks what a client would be told.
func wantError(t testing.TB, err error, cause refusal.Cause, text string) {
	t.Helper()
	var refused *refusal.Error
	if !errors.As(err, &refused) {
		t.Errorf("got error %v, want %d %s", err, cause, text)
		return
	}
	if refused.Cause != cause || refused.Text != text {
		t.Errorf("got %d %q, want %d %q", refused.Cause, refused.Text, cause, text)
	}
}

func (c *client) post(exchange, key string, p amqp.Properties, body string) {
	c.f.Helper()
	c.stage(c.ch, exchange, key, p, body)
	c.flush()
}

func (c *client) purge(name string) {
	c.f.Helper()
	_, err := c.Purge(name)
	c.f.succeeds(err)
}

func (c *client) discardQueue(name string) {
	c.f.Helper()
	_, err := c.DeleteQueue(name, false, false)
	c.f.succeeds(err)
}

func (f *fixture) checkpoint() {
	f.Helper()
	if err := f.broker.Checkpoint(); err != nil {
		f.Fatalf("checkpoint: %v", err)
	}
}

func (f *fixture) succeeds(errs ...error) {
	f.Helper()
	if err := errors.Join(errs...); err != nil {
		f.Fatal(err)
	}
}

func (c *client) record(lsn segment.LSN) segment.Record {
	c.f.Helper()
	record, err := c.view.Record(lsn)
	c.f.succeeds(err)
	return record
}

// stored returns the message in a record.
func (c *client) stored(lsn segment.LSN) segment.Publish {
	c.f.Helper()
	p, err := c.record(lsn).Publish()
	c.f.succeeds(err)
	return p
}

func (c *client) parseHeader(raw []byte) amqp.Header {
	c.f.Helper()
	h, err := amqp.ParseHeader(raw)
	c.f.succeeds(err)
	return h
}

// header reads one header of a delivered message.
func (c *client) header(d queue.Delivery, name string) any {
	c.f.Helper()
	p := c.stored(d.LSN)
	if c.record(d.LSN).Flags()&segment.FlagBlindCopies != 0 { // as it would be delivered
		p.Header = message.Visible(p.Header, segment.FlagBlindCopies)
	}
	h := c.parseHeader(p.Header)
	raw, _ := h.Headers()
	table, err := raw.Decode()
	if err != nil {
		c.f.Fatal(err)
	}
	return table[name]
}

// wantIndexSetAside checks that a start has kept one old index, for the given reason.
func (f *fixture) wantIndexSetAside(reason string) {
	f.Helper()
	if aside, err := filepath.Glob(filepath.Join(f.cfg.Data, "index."+reason+"-*")); err != nil || len(aside) != 1 {
		f.Errorf("the %s index is not kept: %v, %v", reason, aside, err)
	}
}

// failWrites returns a wal.Disk.WriteAt that fails the writes containing text while failing is set.
func failWrites(failing *atomic.Bool, text string, err error) func(*os.File, []byte, int64) (int, error) {
	return func(file *os.File, p []byte, at int64) (int, error) {
		if failing.Load() && strings.Contains(string(p), text) {
			return 0, err
		}
		return file.WriteAt(p, at)
	}
}
