package entity

import (
	"cmp"
	"slices"
	"strings"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/wire/amqp010"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// argAlternate is the argument that stores an exchange's alternate.
const argAlternate = "alternate-exchange"

func (s *Session) declareExchange(m *amqp010.ExchangeDeclare) error {
	name, alternate := router.CleanName(m.Exchange), router.CleanName(m.AlternateExchange)
	if err := checkText(name, alternate, m.Type); err != nil {
		return err
	}
	switch r := access.Exchange(name); {
	case name == "": // it is the same for everybody, and cannot be changed
	case m.Passive:
		if err := s.conn.Permits.CheckAny(r); err != nil {
			return err
		}
	default:
		if err := s.conn.MayUse(access.Configure, r); err != nil {
			return err
		}
	}
	x, exists := s.vhost.ExchangeNamed(name)
	if !exists && m.Passive {
		return s.vhost.NoExchange(name)
	}
	if !exists {
		err := s.createExchange(name, alternate, m)
		if err == nil {
			return nil
		}
		if x, exists = s.vhost.ExchangeNamed(name); !exists { // otherwise another client has just declared it
			return err
		}
	}
	if current := alternateOf(&x); m.Type != "" && m.Type != x.Type {
		return amqp010.Errorf(amqp010.NotAllowed, "exchange '%s' in vhost '%s' has the type '%s', not '%s'", name, s.vhost.Name, x.Type, m.Type)
	} else if alternate != "" && alternate != current {
		return amqp010.Errorf(amqp010.NotAllowed,
			"exchange '%s' in vhost '%s' has the alternate exchange '%s', not '%s'", name, s.vhost.Name, current, alternate)
	}
	if m.Passive || name == "" {
		return nil
	}
	// Declaring it as it is waits for the sync of another client's declaration.
	return s.conn.DeclareExchange(topology.ExchangeDeclaration{
		Name: name, Type: x.Type, Durable: x.Durable, AutoDelete: x.AutoDelete, Internal: x.Internal, Arguments: x.Arguments,
	})
}

func (s *Session) createExchange(name, alternate string, m *amqp010.ExchangeDeclare) error {
	if state.IsReserved(name) || strings.HasPrefix(name, "qpid.") {
		return amqp010.Errorf(amqp010.NotAllowed, "exchange name '%s' has a reserved prefix, 'amq.' or 'qpid.'", name)
	}
	if !slices.Contains(router.Types(), m.Type) {
		return amqp010.Errorf(amqp010.NotFound, "unknown exchange type '%s'", m.Type)
	}
	args, err := decodeArguments(m.Arguments)
	if err := cmp.Or(err, s.checkAlternate(alternate)); err != nil {
		return err
	}
	if alternate != "" {
		args[argAlternate] = alternate
	}
	return s.conn.DeclareExchange(topology.ExchangeDeclaration{Name: name, Type: m.Type, Durable: m.Durable, AutoDelete: m.AutoDelete, Arguments: args})
}

// checkAlternate refuses an alternate exchange that is missing, or that the user may not write to. The empty name is none.
func (s *Session) checkAlternate(name string) error {
	if name == "" {
		return nil
	}
	if err := s.conn.MayUse(access.Write, access.Exchange(name)); err != nil {
		return err
	}
	if _, exists := s.vhost.ExchangeNamed(name); !exists {
		return s.vhost.NoExchange(name)
	}
	return nil
}

// alternateOf returns the alternate that an exchange has by its argument, or else by a policy.
func alternateOf(x *router.Exchange) string {
	if name, ok := x.Arguments[argAlternate].(string); ok {
		return name
	}
	return x.Alternate
}

func (s *Session) deleteExchange(m *amqp010.ExchangeDelete) error {
	name := router.CleanName(m.Exchange)
	if name == "" {
		return errDefaultExchange()
	}
	if err := cmp.Or(checkText(name), s.conn.MayUse(access.Configure, access.Exchange(name))); err != nil {
		return err
	}
	switch _, exists := s.vhost.ExchangeNamed(name); {
	case !exists:
		return s.vhost.NoExchange(name)
	case state.IsReserved(name):
		return amqp010.Errorf(amqp010.NotAllowed, "exchange '%s' in vhost '%s' is built in and cannot be deleted", name, s.vhost.Name)
	case s.isAlternate(name):
		return amqp010.Errorf(amqp010.NotAllowed, "exchange '%s' in vhost '%s' is the alternate of a queue or another exchange", name, s.vhost.Name)
	}
	return s.conn.DeleteExchange(name, m.IfUnused)
}

// isAlternate reports whether a queue or another exchange was declared with this alternate. It walks a snapshot, because there may be many.
func (s *Session) isAlternate(name string) bool {
	all := s.vhost.Inventory()
	for x := range all.Exchanges() {
		if x.Arguments[argAlternate] == name && x.Name != name {
			return true
		}
	}
	for _, q := range all.Queues() {
		if q.Arguments[argDeadLetterExchange] == name {
			return true
		}
	}
	return false
}

func (s *Session) queryExchange(m *amqp010.ExchangeQuery) *amqp010.ExchangeQueryResult {
	x, found := s.visibleExchange(router.CleanName(m.Name))
	if !found {
		return &amqp010.ExchangeQueryResult{NotFound: true}
	}
	return &amqp010.ExchangeQueryResult{Type: x.Type, Durable: x.Durable, Arguments: message.ArgumentsIn010(x.Arguments)}
}

// visibleExchange returns an exchange if the user may know of it. Every user knows the default exchange.
func (s *Session) visibleExchange(name string) (router.Exchange, bool) {
	if name != "" && !s.maySee(access.Exchange(name)) {
		return router.Exchange{}, false
	}
	if name == router.TransactionExchange { // no router has it, but clients query an address before they send to it
		return router.Exchange{Name: name, Type: router.Direct, Durable: true}, true
	}
	return s.vhost.ExchangeNamed(name)
}

func errDefaultExchange() error {
	return amqp010.Errorf(amqp010.InvalidArgument, "operation not permitted on the default exchange")
}
