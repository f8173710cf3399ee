package permtest

import (
	"bytes"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

// row is one way to read, write or change something.
type row struct {
	// name begins with the method, packet, listener or route that the row covers. A colon separates that from the rest.
	name   string
	needs  rights
	effect effect
	// play opens what it needs as the cell's user, calls [cell.begin], and then makes the attempt.
	play func(*cell)

	request  bool   // it is one HTTP request, so the user's session can serve the next row too
	readOnly bool   // it leaves the tenant as it was, even if it is allowed
	atExpiry bool   // it takes effect as the connection of an expiring token is closed, with the rights of that token
	slow     bool   // it waits for real time
	vhost    string // the tenant must have this name
	public   rights // rights that it gives to everybody by design
	stage    string // the prefix below which its request is sent, such as [api.PlanPrefix]
}

// effect is how the test tells that a row has worked.
type effect struct {
	shows   string // the user receives this text
	changes bool   // the tenant changes
	silent  bool   // a user who is refused need not be told
	// conflicts says that a user who is allowed gets the status 409, because the test's server is a single node.
	conflicts bool
}

var (
	answers         = effect{}
	needsCluster    = effect{conflicts: true}
	changes         = effect{changes: true}
	changesSilently = effect{changes: true, silent: true}
)

// shows is the effect of a read. A user who may not see the text gets a refusal, or an answer without it.
func shows(text string) effect { return effect{shows: text, silent: true} }

func allRows() []row {
	return slices.Concat(routeRows(), retryRows(), transactionRouteRows(), bridgeStatusRows(), webRows(),
		amqpRows(), amqp1Rows(), amqp010Rows(), transactionalRows(), mqttRows(), mqttGatewayRows(), stompRows(),
		streamRows(), streamRouteRows(), fileRows(), shovelRows(), listenerRows())
}

func TestMatrix(t *testing.T) {
	rows := allRows()
	rows = append(rows, stageRows(t, rows)...)
	if *throughRelay || *onGroups {
		rows = slices.DeleteFunc(rows, staysOnItsNode)
	}
	var columns sync.WaitGroup
	for i := range kinds {
		// Columns wait for real time, so more of them run at once than t.Parallel would allow.
		columns.Go(func() {
			t.Run(kinds[i].name, func(t *testing.T) {
				var b *broker
				busy(func() { b = startBroker(t) })
				playColumn(t, b, &kinds[i], rows)
			})
		})
	}
	columns.Wait()
}

func playColumn(t *testing.T, b *broker, k *kind, rows []row) {
	var waiting []*row
	shared := &player{broker: b, kind: k}
	defer shared.close()
	for i := range rows {
		r := &rows[i]
		if k.revoke != nil && r.slow || !k.rights.has(logIn) && !r.request { // a token has to expire, or a login to fail
			waiting = append(waiting, r)
			continue
		}
		t.Run(r.name, func(t *testing.T) { busy(func() { shared.play(t, r) }) })
	}
	var cells sync.WaitGroup
	for _, r := range waiting {
		alone := &player{broker: b, kind: k, concurrent: true}
		cells.Go(func() {
			defer alone.close()
			t.Run(r.name, func(t *testing.T) { busy(func() { alone.play(t, r) }) })
		})
	}
	cells.Wait()
}

// processors limits how many cells work at once, so that each is quick and no token expires while a row is still connecting.
var processors = make(chan struct{}, 2*runtime.GOMAXPROCS(0))

func busy(work func()) {
	processors <- struct{}{}
	defer func() { <-processors }()
	work()
}

// idle lets another cell work while the caller waits for real time.
func idle(wait func()) {
	<-processors
	defer func() { processors <- struct{}{} }()
	wait()
}

// player plays rows as one kind of user. It keeps the tenant and the user for as long as they are unchanged.
type player struct {
	broker     *broker
	kind       *kind
	concurrent bool // other players are using the broker
	actor      *actor
}

func (p *player) play(t *testing.T, r *row) {
	for lifetime := 200 * time.Millisecond; ; lifetime *= 3 {
		c := &cell{actor: p.nextActor(t, r, lifetime), row: r}
		if c.run() {
			return
		}
		if lifetime > 3*brokertest.Timeout {
			t.Fatalf("the token always expires before the row has connected: %s", c.refusal)
		}
	}
}

// close disconnects the tenant's owner. Otherwise the server would wait for it when it stops.
func (p *player) close() {
	if p.actor != nil {
		p.actor.owner.hangUp()
	}
}

func (p *player) nextActor(t *testing.T, r *row, lifetime time.Duration) *actor {
	last := p.actor
	p.actor = nil // in case the test fails here
	if last != nil {
		last.t = t
	}
	switch {
	case last == nil || last.spent || r.vhost != "":
		if last != nil {
			last.owner.hangUp()
		}
		if last != nil && !p.concurrent {
			last.remove()
		}
		p.actor = p.broker.newTenant(t, r.vhost).newActor(p.kind, lifetime)
	case last.revoked && (!r.request || last.session == nil):
		p.actor = last.newActor(p.kind, lifetime)
	default:
		p.actor = last
	}
	return p.actor
}

// cell is one row, played by one user.
type cell struct {
	*actor
	row *row
	transcript
	clients []client

	begun      bool
	late       bool      // the token expired before the row had connected
	before     *snapshot // nil if the row does not compare snapshots
	sawChanges bool      // the row has seen a change that snapshots do not show
}

// transcript is what a user has sent and received.
type transcript struct {
	sent, received []byte
	refusal        string // the first one
}

func (t *transcript) refuse(why string) {
	if t.refusal == "" {
		t.refusal = why
	}
}

func (t *transcript) saw(text string) bool { return bytes.Contains(t.received, []byte(text)) }

// client is a connection of any protocol.
type client interface {
	// roundTrip reads everything that the broker has sent so far.
	roundTrip()
	// await reads until text has arrived or the connection has ended. An empty text waits for the end.
	await(text string)
	hangUp()
}

// allowed reports whether the user has the rights that the row needs, at this point of the row.
func (c *cell) allowed() bool {
	return c.kind.revoke != nil && !c.begun || c.kind.expires && c.row.atExpiry || c.kind.rights.implied().has(c.row.needs)
}

// begin separates a row's preparations from its attempt. It records the tenant's state, and takes the user's rights away if its kind says so.
func (c *cell) begin() {
	c.t.Helper()
	if !c.row.readOnly {
		if c.known == nil || c.known.global != c.row.request {
			c.known = c.snapshot(c.row.request)
		}
		c.before = c.known
	}
	c.begun = true
	if c.kind.revoke == nil || c.revoked {
		return
	}
	c.late = c.kind.expires && !time.Now().Before(c.expiry)
	if c.refusal != "" && !c.late {
		c.t.Fatalf("refused while the user still had all rights: %s", c.refusal)
	}
	c.kind.revoke(c.actor)
	c.revoked = true
	if c.kind.disconnected {
		for _, conn := range c.clients {
			conn.await("")
		}
	}
	c.received = nil
	if c.kind.expires && c.row.atExpiry {
		c.refusal = "" // the end of the connection was the attempt
	}
}

// connect runs dial, which logs in. The broker delays the refusal of a login by a second.
func (c *cell) connect(dial func()) {
	if !c.kind.rights.has(logIn) && (c.kind.revoke == nil || c.revoked) {
		idle(dial)
	} else {
		dial()
	}
}

// expect waits for text if the user is allowed to get it. Otherwise it collects whatever the broker has sent.
func (c *cell) expect(conn client, text string) {
	if c.allowed() {
		conn.await(text)
	} else {
		conn.roundTrip()
	}
}

// follow plays the rest of a row whose consumer or subscription is open. send makes a message for it.
func (c *cell) follow(conn client, send func(body string)) {
	if c.kind.revoke != nil {
		const probe = "it works before"
		send(probe)
		conn.await(probe)
	}
	c.begin()
	c.before = nil
	send(laterSecret)
	c.expect(conn, laterSecret)
}

// run plays and judges the cell. It returns false if the cell has to be played again with a longer token.
func (c *cell) run() bool {
	finished := false
	defer func() {
		for _, conn := range c.clients {
			conn.hangUp()
		}
		if !finished || c.t.Failed() || c.row.vhost != "" || c.allowed() && !c.row.readOnly {
			c.changed()
		}
	}()
	c.row.play(c)
	switch {
	case c.late:
		return false
	case !c.begun:
		c.t.Fatal("the row does not call begin")
	case c.allowed():
		c.checkWorked()
	default:
		c.checkRefused()
	}
	c.checkSecrets()
	finished = true
	return true
}

func (c *cell) checkWorked() {
	e := c.row.effect
	switch {
	case c.refusal != "":
		c.t.Errorf("allowed, but refused: %s", c.refusal)
	case c.row.stage == api.PlanPrefix:
		if lines := c.changesSoFar(); lines != nil || !c.saw(`"token":`) {
			c.t.Errorf("the plan is %.300q, and has changed:\n%s", c.received, strings.Join(lines, "\n"))
		}
	case e.shows != "" && !c.saw(e.shows):
		c.t.Errorf("allowed, but %q is not in the answer: %.300q", e.shows, c.received)
	case e.changes && !c.sawChanges:
		brokertest.Eventually(c.t, "the change that was allowed", func() bool { return c.changesSoFar() != nil })
	}
}

func (c *cell) checkRefused() {
	e := c.row.effect
	if !e.silent && c.refusal == "" {
		c.t.Errorf("not allowed, but not refused: %.300q", c.received)
	}
	if lines := c.changesSoFar(); lines != nil || c.sawChanges {
		c.t.Errorf("not allowed, but the tenant has changed:\n%s", strings.Join(lines, "\n"))
	}
	for _, conn := range c.clients {
		conn.roundTrip()
	}
	if e.shows != "" && c.saw(e.shows) {
		c.t.Errorf("not allowed, but the user has received %q", e.shows)
	}
}

func (c *cell) changesSoFar() []string {
	if c.before == nil {
		return nil
	}
	return c.before.diff(c.snapshot(c.before.global))
}

// checkSecrets looks for every secret in the answers, except those that the user has sent itself: a refusal may repeat a name.
func (c *cell) checkSecrets() {
	has := (c.kind.rights | c.row.public).implied()
	for secret, needs := range secrets {
		if at := bytes.Index(c.received, []byte(secret)); at >= 0 && !has.has(needs) && !bytes.Contains(c.sent, []byte(secret)) {
			c.t.Errorf("the user has received the secret %q: %.200q", secret, c.received[max(0, at-80):])
		}
	}
}
