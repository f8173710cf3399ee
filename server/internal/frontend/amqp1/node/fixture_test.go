package node

import (
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp1"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// fixture is a broker whose clients call this package as the front end does.
type fixture struct {
	*testing.T
	data     string
	cfg      Config
	broker   *broker.Broker
	registry *Registry
	peers    []*peer
}

func start(t *testing.T) *fixture {
	t.Parallel()
	return startAlone(t)
}

func startAlone(t *testing.T) *fixture {
	f := &fixture{T: t, data: t.TempDir()}
	f.open()
	t.Cleanup(f.stop)
	return f
}

func (f *fixture) open() {
	f.Helper()
	cfg := broker.Config{Data: f.data, SegmentSize: 256 << 10, CheckpointEvery: time.Hour}
	cfg.Disk.Datasync = func(*os.File) error { return nil }
	var err error
	f.broker, err = broker.Open(cfg)
	f.must(err)
	f.registry = New(f.broker)
}

// stop closes the clients and the broker, and checks that the registry has forgotten them.
func (f *fixture) stop() {
	for _, p := range f.peers {
		p.close()
	}
	f.peers = nil
	if m := &f.registry.mu; len(m.containers)+len(m.subscribers)+len(m.queues)+len(m.topics)+len(m.declaredDurable) > 0 {
		f.Errorf("left in the registry: %v", []any{m.containers, m.subscribers, m.queues, m.topics, m.declaredDurable})
	}
	f.must(f.broker.Close())
}

func (f *fixture) restart() {
	f.stop()
	f.open()
}

// crash goes on with a copy of the log, taken while the clients were attached.
func (f *fixture) crash() {
	copied := f.TempDir()
	for attempt := 0; ; attempt++ { // the log may rename a file that it has prepared
		f.must(os.RemoveAll(filepath.Join(copied, "log")))
		err := os.CopyFS(filepath.Join(copied, "log"), os.DirFS(filepath.Join(f.data, "log")))
		if err == nil || attempt == 100 {
			f.must(err)
			break
		}
	}
	f.stop()
	f.data = copied
	f.open()
}

func (f *fixture) must(err error) {
	f.Helper()
	if err != nil {
		f.Fatal(err)
	}
}

func (f *fixture) equal(what string, got, want any) {
	f.Helper()
	if !reflect.DeepEqual(got, want) {
		f.Errorf("%s: got %#v, want %#v", what, got, want)
	}
}

// refused checks an error's condition, and that its description contains text.
func (f *fixture) refused(err error, condition wire.Symbol, text string) {
	f.Helper()
	if e := Condition(err); e == nil || e.Condition != condition || !strings.Contains(e.Description, text) {
		f.Errorf("got error %v, want %s with %q", err, condition, text)
	}
}

// hasQueues checks the names of all queues. A name that ends in a dash stands for one with a random rest.
func (f *fixture) hasQueues(want ...string) {
	f.Helper()
	vh := f.broker.VHost("/")
	var got []string
	inventory := vh.Inventory()
	for name := range inventory.Queues() {
		got = append(got, name)
	}
	if !slices.EqualFunc(got, want, func(got, want string) bool {
		return got == want || strings.HasSuffix(want, "-") && strings.HasPrefix(got, want) && len(got) == len(want)+22
	}) {
		f.Errorf("queues: got %q, want %q", got, want)
	}
}

// permit creates a user if necessary, and sets its permissions.
func (f *fixture) permit(user, configure, write, read string) {
	f.Helper()
	f.must(f.broker.ChangeAccess(access.PutUser{User: access.User{Name: user}}))
	f.must(f.broker.ChangeAccess(access.SetPermission{Permission: access.Permission{User: user, VHost: "/", Configure: configure, Write: write, Read: read}}))
}

// peer is a connection with one session.
type peer struct {
	*Client
	f       *fixture
	session *broker.Session
	sink    *sink
	links   []func()
}

func (f *fixture) connect(containerID string) *peer { return f.connectAs("guest", containerID) }

func (f *fixture) connectAs(user, containerID string) *peer {
	f.Helper()
	p, err := f.dial(f.login(user), containerID, false)
	f.must(err)
	return p
}

func (f *fixture) login(name string) access.Login {
	user, _ := f.broker.Access().User(name)
	return access.Login{User: user}
}

func (f *fixture) dial(login access.Login, containerID string, sole bool) (*peer, error) {
	f.Helper()
	p := &peer{f: f, sink: &sink{}}
	conn, err := f.broker.Connect(broker.UserOf(login), "/", p.sink)
	f.must(err)
	if p.Client, err = f.registry.Connect(conn, f.cfg, containerID, sole); err != nil {
		conn.Close()
		conn.Gone()
		return nil, err
	}
	p.session, err = conn.OpenSession(0)
	f.must(err)
	f.peers = append(f.peers, p)
	return p, nil
}

// close ends the connection as if it were lost.
func (p *peer) close() {
	if p.closed {
		return
	}
	p.session.Close()
	for _, closeLink := range p.links {
		closeLink()
	}
	p.Close()
	p.conn.Close()
	p.conn.Gone()
}

func terminus(address string, capabilities ...wire.Symbol) wire.Terminus {
	return wire.Terminus{Address: address, Capabilities: capabilities}
}

func dynamic(capabilities ...wire.Symbol) wire.Terminus {
	return wire.Terminus{Dynamic: true, Capabilities: capabilities}
}

func durable(topic string, capabilities ...wire.Symbol) wire.Terminus {
	return wire.Terminus{Address: topic, Durable: 2, ExpiryPolicy: "never", Capabilities: append(capabilities, capTopic)}
}

// publisher is a link that sends.
type publisher struct {
	*Target
	gone []*wire.Error
}

func (p *peer) tryTarget(t wire.Terminus) (*publisher, error) {
	l := &publisher{}
	var err error
	if l.Target, err = p.OpenTarget(&wire.Attach{Name: "out", Target: &wire.Target{Terminus: t}}, func(e *wire.Error) { l.gone = append(l.gone, e) }); err != nil {
		return nil, err
	}
	p.links = append(p.links, l.Close)
	return l, nil
}

func (p *peer) target(t wire.Terminus) *publisher {
	p.f.Helper()
	l, err := p.tryTarget(t)
	p.f.must(err)
	return l
}

// receiver is a link that consumes, but takes no messages.
type receiver struct {
	*Source
	peer     *peer
	consumer *queue.Consumer
	gone     []*wire.Error
}

func (p *peer) attach(a *wire.Attach) (*receiver, error) {
	l := &receiver{peer: p}
	var err error
	if l.Source, err = p.OpenSource(a, func(e *wire.Error) { l.gone = append(l.gone, e) }); err != nil {
		return nil, err
	}
	p.links = append(p.links, func() { _ = l.Close(false) })
	if l.Queue != "" {
		l.consumer = &queue.Consumer{Tag: a.Name, Session: p.session.Session, Arguments: l.Arguments, Exclusive: l.Exclusive}
		if err := p.conn.Consume(l.Queue, l.consumer, func() {}); err != nil {
			_ = l.Close(false)
			return nil, err
		}
	}
	return l, nil
}

func (p *peer) trySource(link string, t wire.Terminus, filters ...wire.Entry) (*receiver, error) {
	return p.attach(&wire.Attach{Name: link, Source: &wire.Source{Terminus: t, Filter: filters}})
}

func (p *peer) source(link string, t wire.Terminus, filters ...wire.Entry) *receiver {
	p.f.Helper()
	l, err := p.trySource(link, t, filters...)
	p.f.must(err)
	return l
}

func (l *receiver) detach(closed bool) error {
	if l.consumer != nil {
		l.peer.conn.CancelConsumer(l.consumer)
	}
	return l.Close(closed)
}

// unsubscribe does what a JMS client does.
func (p *peer) unsubscribe(link string, desired ...wire.Symbol) error {
	l, err := p.attach(&wire.Attach{Name: link, DesiredCapabilities: desired})
	if err != nil {
		return err
	}
	return l.detach(true)
}

func selector(text string) wire.Entry {
	return wire.Entry{Key: wire.Symbol("jms-selector"), Value: wire.Described{Descriptor: wire.Symbol("apache.org:selector-filter:string"), Value: text}}
}

func (p *peer) declare(d topology.QueueDeclaration) {
	p.f.Helper()
	_, err := p.conn.DeclareQueue(d)
	p.f.must(err)
}

// publish sends an empty persistent message, and reports whether it reached a queue.
func (p *peer) publish(exchange, key string, headers amqp.Table) bool {
	p.f.Helper()
	routed, err := p.tryPublish(exchange, key, amqp.Properties{DeliveryMode: amqp.Persistent, Headers: headers})
	p.f.must(err)
	p.f.must(p.conn.Flush())
	return routed
}

func (p *peer) tryPublish(exchange, key string, properties amqp.Properties) (routed bool, err error) {
	header, err := amqp.ParseHeader(amqp.AppendHeader(nil, 0, &properties))
	if err != nil {
		return false, err
	}
	return p.session.Publish(&message.Message{Keys: amqp.MakeKeys(exchange, key), Header: header, Time: p.f.broker.Now()})
}

func (p *peer) ready(name string) int {
	p.f.Helper()
	info, err := p.conn.DeclareQueue(topology.QueueDeclaration{Name: name, Passive: true})
	p.f.must(err)
	return info.Ready
}

// sink records the consumers that the broker has revoked.
type sink struct {
	sync.Mutex
	revoked []string
}

func (s *sink) Revoke(_ uint16, consumer string) bool {
	s.Lock()
	defer s.Unlock()
	s.revoked = append(s.revoked, consumer)
	return true
}

func (*sink) Deliver([]queue.Delivery)                    {}
func (*sink) Confirm(uint16, uint64, bool)                {}
func (*sink) Refuse(uint16, uint64)                       {}
func (*sink) Facts() *broker.Facts                        { return nil }
func (*sink) Cancel(uint16, string)                       {}
func (*sink) CloseSession(*queue.Session, *refusal.Error) {}
func (*sink) CloseConnection(*refusal.Error)              {}

// errorOf drops the first of two results.
func errorOf[T any](_ T, err error) error { return err }
