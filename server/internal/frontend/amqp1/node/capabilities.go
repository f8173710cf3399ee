package node

import (
	"slices"

	wire "github.com/millrace-mq/millrace/internal/wire/amqp1"
)

// The capabilities of sources and targets (A1-CAP-06 to A1-CAP-11).
const (
	capQueue          wire.Symbol = "queue"
	capTopic          wire.Symbol = "topic"
	capTemporaryQueue wire.Symbol = "temporary-queue"
	capTemporaryTopic wire.Symbol = "temporary-topic"
	capShared         wire.Symbol = "shared"
	capGlobal         wire.Symbol = "global"
	capVolatileQueue  wire.Symbol = "rabbitmq:volatile-queue"
	capSelector       wire.Symbol = "APACHE.ORG:SELECTOR"
)

var (
	queueCapabilities = []wire.Symbol{capQueue, capTemporaryQueue}
	topicCapabilities = []wire.Symbol{capTopic, capTemporaryTopic}
	kindCapabilities  = slices.Concat(queueCapabilities, topicCapabilities)
)

// among returns those of the known capabilities that a terminus has. Others are left out of an answer (A1-CAP-12).
func among(t *wire.Terminus, known ...wire.Symbol) (found []wire.Symbol) {
	for _, c := range t.Capabilities {
		if slices.Contains(known, c) && !slices.Contains(found, c) {
			found = append(found, c)
		}
	}
	return found
}

func has(t *wire.Terminus, anyOf ...wire.Symbol) bool { return len(among(t, anyOf...)) > 0 }

// NamesJMSKind reports whether the client has said that the source is a queue or a topic.
func (s *Source) NamesJMSKind() bool { return has(&s.Terminus.Terminus, kindCapabilities...) }
