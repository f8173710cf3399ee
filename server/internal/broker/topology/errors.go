package topology

import (
	"errors"

	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/router"
)

// exchangeError words a router's error about an exchange as RabbitMQ does (chapter 27).
func (h *Host) exchangeError(err error, name string) error {
	if mismatch, ok := errors.AsType[router.Mismatch](err); ok {
		return h.inequivalent("exchange", name, mismatch)
	}
	if wrongType, ok := errors.AsType[router.WrongType](err); ok { // EXCH-08
		return refusal.InvalidArgument.Errorf(
			"invalid type '%s' for arg '%s' in exchange '%s' in vhost '%s'", wrongType.Type, wrongType.Arg, name, h.Name)
	}
	return h.routerError(err)
}

// bindingError words a router's error about a binding.
func (h *Host) bindingError(err error, b *router.Binding) error {
	if errors.Is(err, router.ErrDefaultExchange) || b.Source == "" {
		return refusal.Errorf(refusal.Forbidden, "operation not permitted on the default exchange")
	}
	if missing, ok := errors.AsType[router.NoExchange](err); ok && missing.Name == router.TransactionExchange {
		return refusal.Errorf(refusal.Forbidden, "exchange '%s' cannot be bound: it only takes decisions about transactions", missing.Name)
	}
	return h.routerError(err)
}

func (h *Host) routerError(err error) error {
	var noExchange router.NoExchange
	var noQueue router.NoQueue
	var unknownType router.UnknownType
	var refused router.Refused
	switch {
	case errors.Is(err, router.ErrDefaultExchange):
		return refusal.Errorf(refusal.Forbidden, "operation not permitted on the default exchange")
	case errors.As(err, &noExchange):
		return h.NoExchange(noExchange.Name)
	case errors.As(err, &noQueue):
		return h.NoQueue(noQueue.Name)
	case errors.As(err, &unknownType): // EXCH-02
		return refusal.Errorf(refusal.Precondition, "unknown exchange type '%s'", unknownType.Type)
	case errors.As(err, &refused):
		if refused.Filter != "" {
			return refusal.InvalidArgument.Errorf("%s", refused.Text)
		}
		return refusal.Errorf(refusal.Precondition, "%s", refused.Text)
	}
	return err
}

// Gone is what those are told who work in a virtual host that was deleted (chapter 4.5).
func Gone(vhost string) *refusal.Error {
	return refusal.Errorf(refusal.Gone, "vhost '%s' is deleted", vhost)
}

// NoQueue refuses the use of a queue that does not exist, or is in another shard.
func (h *Host) NoQueue(name string) *refusal.Error {
	if why := h.otherShard(name); why != nil {
		return why
	}
	return refusal.Errorf(refusal.NotFound, "no queue '%s' in vhost '%s'", name, h.Name)
}

// NoExchange is NoQueue for an exchange.
func (h *Host) NoExchange(name string) *refusal.Error {
	if own, _ := h.Shard(); own > 0 {
		return h.onlyPartitions()
	}
	return refusal.Errorf(refusal.NotFound, "no exchange '%s' in vhost '%s'", name, h.Name)
}

// InternalExchange refuses a publisher of an internal exchange (EXCH-09).
func (h *Host) InternalExchange(name string) *refusal.Error {
	return refusal.Errorf(refusal.Forbidden, "cannot publish to internal exchange '%s' in vhost '%s'", name, h.Name)
}

// inequivalent words a redeclaration that does not fit (EXCH-06, QUEUE-08).
func (h *Host) inequivalent(kind, name string, m router.Mismatch) *refusal.Error {
	return refusal.Errorf(refusal.Precondition,
		"inequivalent arg '%s' for %s '%s' in vhost '%s': received %s but current is %s",
		m.Arg, kind, name, h.Name, m.Received, m.Current)
}

// locked is the answer to the use of another connection's exclusive queue (QUEUE-09).
func (h *Host) locked(name string) *refusal.Error {
	return refusal.Errorf(refusal.Locked,
		"cannot obtain exclusive access to locked queue '%s' in vhost '%s'. It could be originally declared on another "+
			"connection or the exclusive property value does not match that of the original declaration.", name, h.Name)
}

// ReservedQueue refuses the declaration of a name that belongs to the broker (QUEUE-05).
func ReservedQueue(name string) *refusal.Error {
	return refusal.Errorf(refusal.Forbidden, "queue name '%s' contains reserved prefix 'amq.*'", name)
}
