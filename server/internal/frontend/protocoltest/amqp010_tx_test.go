package protocoltest_test

import (
	"testing"

	peer "github.com/millrace-mq/millrace/internal/dev/amqp010test"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp010"
	"github.com/millrace-mq/millrace/server"
)

// beginWork accepts the message "old" and publishes "new" in a transaction. It returns the id of the former.
func (f *fixture010) beginWork() uint32 {
	f.Helper()
	f.publish("old")
	f.run(&wire.TxSelect{})
	f.ok(f.s.Subscribe("q", "d", 1))
	id := f.receive("old")[0]
	f.ok(f.s.Accept(id))
	f.publish("new")
	f.wantReady()
	return id
}

func TestCommitOverAMQP010SurvivesARestart(t *testing.T) {
	f := setUp010(t, server.Config{})
	f.beginWork()
	f.run(&wire.TxCommit{})
	f.publish("uncommitted")
	f.restart()
	f.wantReady("new")
}

func TestClientHoldsItsMessagesAfterARollback(t *testing.T) {
	f := setUp010(t, server.Config{})
	id := f.beginWork()
	f.run(&wire.TxRollback{}, &wire.TxCommit{})
	f.wantReady()
	f.run(&wire.MessageRelease{Transfers: wire.SetOf(id)}) // is not transactional
	f.wantReady("old")
}

func TestReleaseOfAnAcceptedMessageWaitsForTheOutcome(t *testing.T) {
	for want, outcome := range map[string]wire.Method{"old": &wire.TxRollback{}, "new": &wire.TxCommit{}} {
		t.Run(want, func(t *testing.T) {
			f := setUp010(t, server.Config{})
			f.run(&wire.MessageRelease{Transfers: wire.SetOf(f.beginWork()), SetRedelivered: true})
			f.wantReady()
			f.run(outcome)
			f.wantReady(want)
		})
	}
}

func TestRollbackFailsTheFirstMessageButNoPrefetch(t *testing.T) {
	for name, accepts := range map[string]bool{"accepted": true, "only released": false} {
		t.Run(name, func(t *testing.T) {
			f := setUp010(t, server.Config{})
			limit := map[string]any{"delivery-limit": 0, "jms-destination": true}
			f.server.API().Call(t, "PUT", "/api/policies/%2F/poison", map[string]any{"pattern": "^q$", "definition": limit}, nil)
			f.publish("poison", "prefetched")
			f.run(&wire.TxSelect{})
			f.ok(f.s.Subscribe("q", "d", 2))
			ids := f.receive("poison", "prefetched")
			if accepts {
				f.ok(f.s.Accept(ids[0]))
			}
			f.run(&wire.MessageCancel{Destination: "d"}, &wire.MessageRelease{Transfers: wire.SetOf(ids...), SetRedelivered: true}, &wire.TxRollback{})
			f.wantReady("prefetched")
		})
	}
}

func TestEndOfTheSessionRollsBack(t *testing.T) {
	f := setUp010(t, server.Config{})
	f.beginWork()
	f.wantCode(f.s.Publish(peer.Persistent("missing", "q", "refused at once")), wire.NotFound)
	f.wantReady("old")
}

func TestCommitAndRollbackNeedSelect(t *testing.T) {
	f := setUp010(t, server.Config{})
	f.wantCode(f.attach(f.conn, "commit").Run(&wire.TxCommit{}), wire.IllegalState)
	f.wantCode(f.attach(f.conn, "rollback").Run(&wire.TxRollback{}), wire.IllegalState)
}
