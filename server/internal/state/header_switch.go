package state

import (
	"sync/atomic"

	"github.com/millrace-mq/millrace/server/internal/access"
)

// headerSwitch says whether a header turns on its feature in a virtual host.
//
// Up to 0.2.0 a header worked unless an operator turned it off, so the log does not say who relies on it. But each feature declares a hidden
// queue on its first use. A host inherits the feature if that declaration is older than the switch: see Change.optIn. Nothing is converted
// at a start, so every replica, restore and rebuilt index finds the same.
type headerSwitch struct {
	set       atomic.Uint32 // an access.HeaderUse
	inherited atomic.Bool
}

func (s *headerSwitch) use() access.HeaderUse {
	use := access.HeaderUse(s.set.Load())
	if use == access.HeaderUnset && s.inherited.Load() {
		return access.HeaderOn
	}
	return use
}

func (s *headerSwitch) isOn() bool { return s.use() == access.HeaderOn }

// switchOf returns the switch of the feature that a hidden queue belongs to, or nil.
func (h *Host) switchOf(key HoldingKey) *headerSwitch {
	switch key {
	case branchesKey:
		return &h.transactionID
	case keysKey:
		return &h.sequence
	}
	return nil
}

// Headers returns the host's settings of headers. An inherited feature counts as turned on.
func (h *Host) Headers() access.HeaderUses {
	return access.HeaderUses{TransactionID: h.transactionID.use(), Sequence: h.sequence.use()}
}

// IgnoresTransactionID reports whether x-transaction-id alone is an ordinary header.
func (h *Host) IgnoresTransactionID() bool { return !h.transactionID.isOn() }

// ExpectsTransactions reports whether the host has turned x-transaction-id on, or has had transactions in an earlier release.
func (h *Host) ExpectsTransactions() bool {
	return h.transactionID.isOn() || h.transactionID.inherited.Load()
}
