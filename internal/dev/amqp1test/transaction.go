package amqp1test

import "github.com/millrace-mq/millrace/internal/wire/amqp1"

// Coordinator attaches a link to the transaction coordinator.
func (s *Session) Coordinator() *Link {
	s.Conn.t.Helper()
	a := To("", "amqp:local-transactions")
	a.Target.Coordinator = true
	return s.Attach(a)
}

// Control sends a declare or a discharge on a coordinator's link, and returns its delivery id.
func (l *Link) Control(c amqp1.Control) uint32 {
	l.Session.Conn.t.Helper()
	return l.Send(c.Append(nil))
}

// Declare begins a transaction on a coordinator's link, and returns its id.
func (l *Link) Declare() []byte {
	l.Session.Conn.t.Helper()
	state := l.Outcome(l.Control(amqp1.Control{Code: amqp1.CodeDeclare}))
	if state.Code != amqp1.CodeDeclared {
		l.Session.Conn.failf("the declare is %s: %w", state.Code, cause(state.Error))
	}
	return state.TxnID
}

// Discharge commits a transaction, or rolls it back if fail is true. It returns the outcome.
func (l *Link) Discharge(txn []byte, fail bool) amqp1.State {
	l.Session.Conn.t.Helper()
	return l.Outcome(l.Control(amqp1.Control{Code: amqp1.CodeDischarge, TxnID: txn, Fail: fail}))
}
