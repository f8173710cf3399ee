package router

import "slices"

// HoldingExchange is an exchange that holds messages: the last ones, to replay them to new bindings (x-recent-history), or delayed ones
// until they are due (x-delayed-message). The router's owner stores them. If the exchange is deleted and declared again, it gets
// another HoldingExchange.
type HoldingExchange struct {
	Exchange string
	// History is how many messages the exchange replays to a new binding; 0 if it replays none.
	History int

	fingerprint uint64
}

// Kept lists the exchanges on a message's way that hold it.
type Kept struct {
	// Delayed are the x-delayed-message exchanges that hold the message until it is due. They have not routed it yet. When
	// it is due, it is routed as if published to such an exchange, with Message.Delayed left out.
	Delayed []*HoldingExchange
	// History are the x-recent-history exchanges that the message went through.
	History []*HoldingExchange
	// Filters are the exchanges on its way that drop duplicates.
	Filters []Filtered
}

func (k *Kept) empty() bool { return len(k.Delayed)+len(k.History)+len(k.Filters) == 0 }

// equal and clone accept nil, which means that no exchange holds the message.
func (k *Kept) equal(other *Kept) bool {
	if k == nil || other == nil {
		return k == other
	}
	return slices.Equal(k.Delayed, other.Delayed) && slices.Equal(k.History, other.History) && slices.Equal(k.Filters, other.Filters)
}

func (k *Kept) clone() *Kept {
	if k == nil {
		return nil
	}
	return &Kept{Delayed: slices.Clone(k.Delayed), History: slices.Clone(k.History), Filters: slices.Clone(k.Filters)}
}

func (k *Kept) len() int {
	if k == nil {
		return 0
	}
	return len(k.Delayed) + len(k.History) + len(k.Filters)
}

// newHoldingExchange makes the HoldingExchange of an exchange whose type holds messages.
func newHoldingExchange(e *Exchange) *HoldingExchange {
	return &HoldingExchange{Exchange: e.Name, History: e.History(), fingerprint: hashOf([]byte(e.Name))}
}
