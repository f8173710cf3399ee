package amqp1

import (
	"github.com/millrace-mq/millrace/internal/policy"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/frontend"
	"github.com/millrace-mq/millrace/server/internal/frontend/amqp1/node"
)

// Estimates of what a connection takes from its virtual host's max-client-memory.
const (
	connBytes        = 36 << 10 // two goroutines, and buffers up to the size from which they are counted by themselves
	sessionBytes     = 4 << 10
	linkBytes        = 1 << 10
	transactionBytes = 1 << 10
	// decodedFactor is how many times its encoded size a decoded open or attach may take.
	decodedFactor = 8
	// countStep is the step in which backlogs and transactions are counted.
	countStep = 8 << 10
)

// consumerMemory estimates what a consumer takes besides its link.
func consumerMemory(source *node.Source, arguments amqp.Table) int {
	s := policy.ConsumerSelector(arguments)
	return frontend.SearchMemory(source.Browse, s != nil || source.Stream) + int(s.Size())
}
