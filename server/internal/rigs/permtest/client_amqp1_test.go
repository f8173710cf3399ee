package permtest

import (
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"sync"

	"github.com/millrace-mq/millrace/internal/dev/amqp1test"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/wire/amqp1"
)

// containerID is that of all AMQP 1.0 clients, so the user who plays the rows can name the owner's subscriptions.
const containerID = "plant"

// amqp1Client is an AMQP 1.0 connection with one session. As with a socket, its methods do nothing after a refusal.
type amqp1Client struct {
	*transcript
	*amqp1test.Session // nil if the connection was refused

	tenant  *tenant
	conn    *amqp1test.Conn
	tap     *tap
	links   []*amqp1test.Link
	refused bool
}

// tap records a connection's traffic.
type tap struct {
	net.Conn
	mu             sync.Mutex
	sent, received []byte
}

func (t *tap) Read(p []byte) (int, error) {
	n, err := t.Conn.Read(p)
	t.mu.Lock()
	defer t.mu.Unlock()
	t.received = append(t.received, p[:n]...)
	return n, err
}

func (t *tap) Write(p []byte) (int, error) {
	t.mu.Lock()
	t.sent = append(t.sent, p...)
	t.mu.Unlock()
	return t.Conn.Write(p)
}

func (t *tap) moveTo(log *transcript) {
	t.mu.Lock()
	defer t.mu.Unlock()
	log.sent, log.received = append(log.sent, t.sent...), append(log.received, t.received...)
	t.sent, t.received = nil, nil
}

// amqp1 connects as the cell's user.
func (c *cell) amqp1() *amqp1Client { return c.amqp1Over("amqp") }

func (c *cell) amqp1Over(listener string) (conn *amqp1Client) {
	c.connect(func() { conn = c.dialAMQP1(&c.transcript, listener, c.name, c.password) })
	c.clients = append(c.clients, conn)
	return conn
}

func (v *tenant) dialAMQP1(log *transcript, listener, user, password string) *amqp1Client {
	c := &amqp1Client{transcript: log, tenant: v, tap: &tap{Conn: v.dial(v.t, listener)}}
	c.conn = amqp1test.New(v.t, c.tap)
	c.conn.Timeout = brokertest.Timeout
	c.do(func() {
		c.conn.Handshake(amqp1test.Options{User: user, Password: password, VHost: v.vhost, Open: amqp1.Open{ContainerID: containerID}})
		c.Session = c.conn.Begin()
	})
	return c
}

// denials are the conditions by which a user may learn that it lacks a right.
var denials = []amqp1.Symbol{amqp1.UnauthorizedAccess, amqp1.DetachForced, amqp1.ConnectionForced, amqp1.TransactionRollback}

// do runs steps until the broker refuses one. It fails the test if they fail for another reason than a missing right.
func (c *amqp1Client) do(steps func()) {
	c.tenant.t.Helper()
	if !c.refused {
		c.note(c.conn.Try(steps))
	}
}

func (c *amqp1Client) note(err error) {
	c.tenant.t.Helper()
	c.tap.moveTo(c.transcript)
	if err == nil {
		return
	}
	if why, ok := errors.AsType[*amqp1.Error](err); !(ok && slices.Contains(denials, why.Condition)) && !errors.Is(err, amqp1test.ErrHungUp) {
		c.tenant.t.Fatalf("%v\n%s", err, c.conn.History())
	}
	c.refused = true
	c.refuse(err.Error())
}

// attach returns nil after a refusal.
func (c *amqp1Client) attach(a amqp1.Attach) (link *amqp1test.Link) {
	c.do(func() {
		link = c.Attach(a)
		c.links = append(c.links, link)
	})
	return link
}

// consume attaches a consumer and grants credit.
func (c *amqp1Client) consume(a amqp1.Attach, credit uint32) *amqp1test.Link {
	link := c.attach(a)
	c.do(func() { link.Credit(credit) })
	c.roundTrip()
	return link
}

// publish sends a durable message, in a transaction unless txn is nil, and waits for its outcome.
func (c *amqp1Client) publish(link *amqp1test.Link, txn []byte, m amqp1test.Message) {
	m.Header = &amqp1.Header{Durable: true}
	c.do(func() { c.noteOutcome(link.Outcome(link.SendIn(txn, m.Encode()))) })
}

func (c *amqp1Client) noteOutcome(outcome amqp1.State) {
	if outcome.Error != nil {
		c.note(outcome.Error)
	} else if outcome.Code != amqp1.CodeAccepted {
		c.note(fmt.Errorf("the outcome is %v", outcome.Code))
	}
}

// declare begins a transaction. commit ends it.
func (c *amqp1Client) declare() (txn []byte, commit func()) {
	var coordinator *amqp1test.Link
	c.do(func() {
		coordinator = c.Coordinator()
		txn = coordinator.Declare()
	})
	return txn, func() { c.do(func() { c.noteOutcome(coordinator.Discharge(txn, false)) }) }
}

// detach closes a link.
func (c *amqp1Client) detach(link *amqp1test.Link) {
	c.do(func() {
		if err := link.Detach(true).Error; err != nil {
			c.note(err)
		}
	})
}

// manage sends a request to the management node.
func (c *amqp1Client) manage(method, path string, body any) {
	c.do(func() {
		if status, text := c.conn.Manage(method, path, body); status == http.StatusForbidden {
			c.note(amqp1.Errorf(amqp1.UnauthorizedAccess, "%d %v", status, text))
		} else if status >= 300 {
			c.note(fmt.Errorf("%d %v", status, text))
		}
	})
}

func (c *amqp1Client) roundTrip() {
	if c.Session != nil {
		c.note(c.conn.Try(c.Sync))
	}
	for _, link := range c.links {
		if link.Detached != nil && link.Detached.Error != nil {
			c.note(link.Detached.Error)
		}
	}
}

func (c *amqp1Client) await(text string) {
	c.do(func() {
		waitOn := c.Await
		if n := len(c.links); n > 0 && text != "" {
			waitOn = c.links[n-1].Await
		}
		waitOn(fmt.Sprintf("%q", text), func() bool {
			c.tap.moveTo(c.transcript)
			return text != "" && c.saw(text)
		})
	})
}

func (c *amqp1Client) hangUp() { c.conn.Cut() }
