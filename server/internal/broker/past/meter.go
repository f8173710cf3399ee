package past

import "github.com/millrace-mq/millrace/server/internal/rules/budget"

// Estimates of what a search allocates, in bytes.
const (
	messageBytes  = 32  // a message found, until its queue has it
	linkBytes     = 32  // a copy that names its original
	objectBytes   = 160 // a declaration, without its name
	deletionBytes = 48
	exchangeBytes = 1024 // a binding between exchanges, with its source
	wordBytes     = 64   // a byte of its key, in a topic exchange
	// meterStep is how much a meter reserves at once.
	meterStep = 64 << 10
)

// Meter charges the memory of one search to an account. A nil Meter allows everything.
type Meter struct {
	Account        *budget.Account
	used, reserved int64
}

// add counts memory that the search is about to allocate. Errors are *refusal.Error.
func (m *Meter) add(bytes int) error {
	if m == nil {
		return nil
	}
	if m.used += int64(bytes); m.used <= m.reserved {
		return nil
	}
	more := max(m.used-m.reserved, meterStep)
	if err := m.Account.Reserve(more); err != nil {
		return err
	}
	m.reserved += more
	return nil
}

// Release gives all memory back to the account.
func (m *Meter) Release() {
	m.Account.Add(-m.reserved)
	m.used, m.reserved = 0, 0
}
