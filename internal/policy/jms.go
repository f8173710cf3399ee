package policy

import (
	"maps"
	"slices"
	"strings"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

// JMS cannot choose a queue type, so its destinations are classic queues. Unlike other classic queues, they take a policy's delivery limit.
const (
	// ArgJMSDestination marks a queue as a JMS destination. A redeclaration does not compare it.
	ArgJMSDestination = "x-jms-destination"
	// keyJMSDestination has a policy treat all its queues as JMS destinations.
	keyJMSDestination = "jms-destination"
)

// jmsPrefixes begin the names that the broker gives to subscriptions and temporary queues.
var jmsPrefixes = []string{"jms.durable:", "jms.shared:", "amq.sub-", "amq.dyn-"}

func isJMSDestination(name string, args amqp.Table) bool {
	return args[ArgJMSDestination] == true || slices.ContainsFunc(jmsPrefixes, func(p string) bool { return strings.HasPrefix(name, p) })
}

// CoverJMS sets CoversJMS for a policy that is about to be logged.
func (p *Policy) CoverJMS() { p.CoversJMS = p.Definition[keyDeliveryLimit] != nil }

// backlogKeys remove messages that no consumer has seen.
var backlogKeys = []string{"message-ttl", "expires", "max-length", "max-length-bytes", "last-value-key"}

// fitsJMS reports whether a queue is a JMS destination that can have every key of the definition.
func fitsJMS(definition amqp.Table, s *Settings) bool {
	if s.Type != Classic || !s.JMSDestination && definition[keyJMSDestination] != true {
		return false
	}
	// Such a policy may be meant for quorum queues alone, as in RabbitMQ. It must not expire or shorten the backlog of a subscription.
	if definition[keyJMSDestination] != true && slices.ContainsFunc(backlogKeys, func(key string) bool { return definition[key] != nil }) {
		return false
	}
	rest := maps.Clone(definition)
	delete(rest, keyDeliveryLimit)
	return fits(rest, Classic)
}
