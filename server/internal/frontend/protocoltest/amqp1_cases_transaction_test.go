package protocoltest_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	peer "github.com/millrace-mq/millrace/internal/dev/amqp1test"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp1"
	"github.com/millrace-mq/millrace/server"
)

// transaction is a transaction on the fixture's session.
type transaction struct {
	f           *fixture
	coordinator *peer.Link
	id          []byte
}

func (f *fixture) transaction() transaction {
	f.Helper()
	l := f.session.Coordinator()
	return transaction{f, l, l.Declare()}
}

// next declares another transaction on the same coordinator.
func (x transaction) next() transaction {
	x.id = x.coordinator.Declare()
	return x
}

// publish publishes in the transaction, and returns the outcome.
func (x transaction) publish(address, body string) wire.State {
	x.f.Helper()
	l := x.coordinator.Session.Sender(address)
	state := l.Outcome(l.SendIn(x.id, peer.Data(body)))
	x.f.want("the outcome's transaction", state.TxnID, x.id)
	l.Detach(true)
	return state
}

func (x transaction) settle(d *peer.Delivery, state wire.State) {
	state.TxnID = x.id
	d.Settle(state)
}

func (x transaction) commit() {
	x.f.Helper()
	x.f.wantOutcome(x.coordinator.Discharge(x.id, false), wire.CodeAccepted)
}

func (x transaction) rollBack() {
	x.f.Helper()
	x.f.wantOutcome(x.coordinator.Discharge(x.id, true), wire.CodeAccepted)
}

func (x transaction) wantCommitRejected(condition wire.Symbol) {
	x.f.Helper()
	x.f.wantOutcome(x.coordinator.Discharge(x.id, false), wire.CodeRejected, condition)
}

func TestT72Commit(t *testing.T) { // A1-TX-02, A1-TX-03, A1-TX-05, A1-TX-08
	f := setUp(t)
	other, x := f.declare("other"), f.transaction()
	f.wantOutcome(x.publish(q, "1"), wire.CodeAccepted)
	f.wantOutcome(x.publish(other, "2"), wire.CodeAccepted)
	f.wantContents(q)
	f.wantContents(other)
	x.commit()
	f.wantContents(q, "1")
	f.wantContents(other, "2")
}

func TestT74RollBack(t *testing.T) { // A1-TX-07, A1-TX-09, A1-OUT-34
	onEachType(t, func(f *fixture, address string) {
		f.publish(address, "settled", "unsettled", "later")
		l, x := f.session.Receiver(address), f.transaction()
		got := f.receive(l, "settled", "unsettled")
		x.settle(got[0], accepted)
		x.publish(address, "vanishes")
		x.rollBack()
		again := l.Drain(10)
		f.wantBodies(again, "settled", "later")
		f.wantCount(again[0], 1)
		got[1].Settle(released)
		f.wantCount(f.receive(l, "unsettled")[0], 0)
	})
}

func TestT75UnknownTransaction(t *testing.T) { // A1-TX-04, A1-ERR-21
	f := setUp(t)
	x := f.transaction()
	transaction{f, x.coordinator, []byte("unknown")}.wantCommitRejected(wire.TransactionUnknownID)
	transaction{f, f.conn.Begin().Coordinator(), x.id}.wantCommitRejected(wire.TransactionUnknownID)
	x.commit()
	x.wantCommitRejected(wire.TransactionUnknownID)

	l := f.session.Sender(q)
	l.SendIn(x.id, peer.Data("too late"))
	l.ExpectDetach(wire.TransactionUnknownID)
	d := f.deliver(q)
	x.settle(d, accepted)
	d.Link.ExpectDetach(wire.TransactionUnknownID)
	f.wantContents(q, "m")
}

func TestCoordinatorOffersLocalTransactions(t *testing.T) { // A1-TX-01, A1-TX-02, A1-TX-11
	f := setUp(t)
	x := f.transaction()
	target := x.coordinator.Attached.Target
	f.want("the target", []any{target.Coordinator, target.Capabilities}, []any{true, []wire.Symbol{"amqp:local-transactions", "amqp:multi-txns-per-ssn"}})
	elsewhere := f.connect().Begin().Coordinator().Declare()
	f.want("the ids are short and differ", len(x.id) <= 32 && !slices.Equal(x.id, elsewhere) && !slices.Equal(x.id, x.next().id), true)

	x.coordinator.ExpectRejection(peer.Section(wire.CodeValue, wire.Value(peer.Section(wire.CodeDeclare, wire.List{[]byte("xid")}))), wire.NotImplemented)
	x.coordinator.ExpectRejection(peer.Data("neither declare nor discharge"), wire.DecodeError)
	attach := peer.To("", "amqp:distributed-transactions")
	attach.Target.Coordinator = true
	f.session.ExpectRefusal(attach, wire.NotImplemented)
	l := f.session.Receiver(q)
	l.Flow(wire.Flow{LinkCredit: wire.Some[uint32](1), Properties: peer.Symbols("txn-id", x.id)})
	l.ExpectDetach(wire.NotImplemented)
	x.commit()
}

func TestTransactionsOfASessionAreIndependent(t *testing.T) { // A1-TX-01, A1-TX-03
	f := setUp(t)
	a := f.transaction()
	b, c := a.next(), a.next()
	a.publish(q, "a")
	b.publish(q, "b")
	c.publish(q, "c")
	f.session.Sender(q).Publish(peer.Data("outside"))
	b.rollBack()
	c.commit()
	commit := a.coordinator.Control(wire.Control{Code: wire.CodeDischarge, TxnID: a.id})
	a.next() // without waiting for the commit
	f.wantOutcome(a.coordinator.Outcome(commit), wire.CodeAccepted)
	f.wantContents(q, "outside", "c", "a")
}

func TestEveryOutcomeWaitsForTheCommit(t *testing.T) { // A1-TX-07
	onEachType(t, func(f *fixture, address string) {
		f.publish(address, "accepted", "rejected", "released", "failed")
		l, x := f.session.Receiver(address), f.transaction()
		for i, d := range f.receive(l, "accepted", "rejected", "released", "failed") {
			x.settle(d, []wire.State{accepted, rejected, released, failed}[i])
		}
		l.Detach(true) // JMS may close a consumer before it commits
		f.wantContents(address)
		f.wantContents(q)
		x.commit()
		again := f.wantContents(address, "released", "failed")
		f.wantCount(again[0], 0)
		f.wantCount(again[1], 1)
		f.wantContents(q, "rejected")
	})
}

func TestCommitKeepsWhatWasNotRefused(t *testing.T) { // A1-TX-06
	f := setUp(t)
	full, x := f.declare("full", "x-max-length", int64(1), "x-overflow", "reject-publish"), f.transaction()
	f.publish(full, "first")
	f.wantOutcome(x.publish(full, "refused"), wire.CodeRejected, wire.ResourceLimitExceeded)
	f.wantOutcome(x.publish("/exchanges/amq.direct", "unrouted"), wire.CodeReleased)
	x.publish(q, "kept")
	x.commit()
	f.wantContents(q, "kept")
	f.wantContents(full, "first")
}

func TestCommitIsAllOrNothing(t *testing.T) { // A1-TX-06, A1-TX-08, A1-TX-12
	f := setUp(t)
	full, x := f.declare("full", "x-max-length", int64(1), "x-overflow", "reject-publish"), f.transaction()
	x.settle(f.deliver(q), accepted)
	x.publish(q, "vanishes")
	f.wantOutcome(x.publish(full, "staged"), wire.CodeAccepted)
	f.publish(full, "first")
	x.wantCommitRejected(wire.TransactionRollback)
	f.wantCount(f.wantContents(q, "m")[0], 1)
	f.wantContents(full, "first")
}

func TestFailureOfASettledTransferShowsAtCommit(t *testing.T) { // A1-TX-13
	f := setUp(t)
	attach := peer.To(f.declare("full", "x-max-length", int64(1), "x-overflow", "reject-publish"))
	attach.SenderSettleMode = wire.Settled
	l, x := f.session.Attach(attach), f.transaction()
	l.SendIn(x.id, peer.Data("fits"))
	x.commit()
	x = x.next()
	x.publish(q, "vanishes")
	l.SendIn(x.id, peer.Data("refused"))
	x.wantCommitRejected(wire.TransactionRollback)
	f.wantContents(q)
	f.wantContents("/queues/full", "fits")
}

func TestTransactionEndsWithItsCoordinator(t *testing.T) { // A1-TX-10
	t.Parallel()
	for name, end := range map[string]func(*peer.Link){
		"detach": func(l *peer.Link) { l.Detach(true) },
		"end":    func(l *peer.Link) { l.Session.End() },
		"close":  func(l *peer.Link) { l.Session.Conn.Close() },
		"loss":   func(l *peer.Link) { l.Session.Conn.Cut() },
	} {
		t.Run(name, func(t *testing.T) {
			f := setUp(t)
			x := f.transaction()
			x.settle(f.deliver(q), accepted)
			x.publish(q, "vanishes")
			end(x.coordinator)
			f.session = f.admin.Begin()
			f.wantCount(f.wantContents(q, "m")[0], 1)
		})
	}
}

func TestTransactionTimesOut(t *testing.T) { // A1-TX-10
	f := setUpOwn(t, server.Config{AMQP1: server.AMQP1Config{TransactionTimeout: 200 * time.Millisecond}})
	d, x := f.deliver(q), f.transaction()
	x.settle(d, accepted)
	f.wantReady(q, 1) // while the client is silent
	x.wantCommitRejected(wire.TransactionTimeout)
}

func TestCommitSurvivesARestart(t *testing.T) { // A1-TX-08
	f := setUpOwn(t, server.Config{})
	large, x := strings.Repeat("x", 300<<10), f.transaction()
	x.settle(f.deliver(q), accepted)
	x.publish(q, large)
	x.commit()
	f.restart()
	f.wantContents(q, large)
}

func TestCommitAfterItsQueueIsReplaced(t *testing.T) { // A1-TX-05
	f := setUp(t)
	x := f.transaction()
	x.settle(f.deliver(q), accepted)
	x.publish(q, "for the old queue")
	f.admin.MustManage("DELETE", q, nil)
	f.publish(f.declare("q"), "new")
	x.commit()
	f.wantContents(q, "new")
}

func TestDelayRunsFromTheSendInATransaction(t *testing.T) { // A1-DELAY-05
	f := setUp(t)
	const delay = 300 * time.Millisecond
	l, x := f.session.Sender(q), f.transaction()
	l.Outcome(l.SendIn(x.id, annotated("x-opt-delivery-delay", delay.Milliseconds(), "due")))
	l.Outcome(l.SendIn(x.id, annotated("x-opt-delivery-delay", time.Hour.Milliseconds(), "not due")))
	brokertest.LetRealTimePass(2 * delay)
	x.commit()
	f.wantBodies(f.session.Receiver(q).Drain(5), "due")
}

func TestCommitFailsIfAMessageEndedWithItsLink(t *testing.T) { // A1-TX-08, A1-TX-13
	f := setUp(t)
	x, l := f.transaction(), f.session.Sender(q)
	f.wantOutcome(x.publish(q, "1"), wire.CodeAccepted)
	transfer := l.First()
	transfer.State, transfer.Resume = wire.State{TxnID: x.id}, true
	f.session.Transfer(transfer, peer.Data("2"))
	l.ExpectDetach(wire.NotImplemented)
	x.wantCommitRejected(wire.TransactionRollback)
	f.wantContents(q)
}

func TestCommitFailsIfAnotherConsumerHasItsLateDelivery(t *testing.T) { // A1-TX-08, A1-OUT-20
	f := setUp(t)
	f.publish(q, "input")
	attach := peer.From(q)
	attach.Properties = peer.Symbols("rabbitmq:consumer-timeout", uint32(1))
	other, x := f.declare("other"), f.transaction()
	d := f.receive(f.session.Attach(attach), "input")[0]
	second := f.session.Receiver(q).Take()
	x.settle(d, wire.State{Code: wire.CodeAccepted})
	f.wantOutcome(x.publish(other, "output"), wire.CodeAccepted)
	x.wantCommitRejected(wire.TransactionRollback)
	f.wantContents(other)
	second.Settle(released)
	f.wantContents(q, "input")
}

// Qpid JMS does not wait for the outcomes of a transacted session's messages, so only the commit can tell its user.
func TestCommitFailsIfAJMSMessageWasNotAccepted(t *testing.T) { // A1-TX-06
	f := setUp(t)
	full := f.declare("full", "x-max-length", int64(0), "x-overflow", "reject-publish")
	message := slices.Concat(peer.Section(wire.CodeMessageAnnotations, peer.Symbols("x-opt-jms-dest", int8(0))), peer.Section(wire.CodeValue, "2"))
	for address, outcome := range map[string]wire.Code{full: wire.CodeRejected, "/exchanges/amq.direct/none": wire.CodeReleased} {
		x, l := f.transaction(), f.session.Sender(address)
		f.wantOutcome(x.publish(q, "1"), wire.CodeAccepted)
		f.want("outcome", l.Outcome(l.SendIn(x.id, message)).Code, outcome)
		x.wantCommitRejected(wire.TransactionRollback)
	}
	f.wantContents(q)
}
