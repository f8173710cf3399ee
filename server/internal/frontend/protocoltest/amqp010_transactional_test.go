package protocoltest_test

import (
	"testing"

	peer "github.com/millrace-mq/millrace/internal/dev/amqp010test"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp010"
	"github.com/millrace-mq/millrace/server"
)

func (f *fixture010) publishUnder(id, exchange, key, body string) {
	f.Helper()
	f.server.API().Call(f, "PUT", "/api/vhosts/%2F", map[string]bool{"ignore_transaction_id": false}, nil)
	f.ok(f.s.Publish(peer.Persistent(exchange, key, body).WithHeaders(map[string]any{"x-transaction-id": id})))
}

// qpid.messaging sends only to an address that a query has found.
func TestTransactionExchangeCanBeQueried(t *testing.T) {
	f := setUp010(t, server.Config{})
	f.publishUnder("t", "", "q", "held")
	f.wantReady()
	result, err := peer.Call[*wire.ExchangeQueryResult](f.s, &wire.ExchangeQuery{Name: "amq.transaction"})
	f.ok(err)
	f.want("not found", result.NotFound, false)
	bound, err := peer.Call[*wire.ExchangeBoundResult](f.s, &wire.ExchangeBound{Exchange: "amq.transaction", BindingKey: "commit"})
	f.ok(err)
	f.want("not found", bound.ExchangeNotFound, false)
	f.publishUnder("t", "amq.transaction", "commit", "")
	f.wantReady("held")
}

func TestQueueWithHeldMessagesIsNotEmpty(t *testing.T) {
	f := setUp010(t, server.Config{})
	f.publishUnder("t", "", "q", "held")
	f.restart()
	deletion := &wire.QueueDelete{Queue: "q", IfEmpty: true}
	f.wantCode(f.attach(f.conn, "early").Run(deletion), wire.PreconditionFailed)
	f.publishUnder("t", "amq.transaction", "rollback", "")
	f.run(deletion)
}
