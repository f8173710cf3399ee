package state

import (
	"fmt"
	"strings"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/server/internal/rules/dedup"
)

// Where x-transaction-id, or x-producer and x-sequence, are turned on, another application may use them for its own purposes. Its messages are
// then confirmed and not delivered. This file finds the signs of that.

// TracingAfter is how long a message is held before its id is suspected of being a tracing header, in ms.
const TracingAfter = 5000

// restartShownFor is how long a restarted counter is reported after its last dropped message, in ms.
const restartShownFor = 60 * 60 * 1000

// IgnoreCommand returns the command that makes a header an ordinary one in this host.
func (h *Host) IgnoreCommand(header string) string {
	name, flags := shellWord(h.Name), ""
	if header == message.HeaderTransactionID {
		flags = " --release"
	}
	if strings.HasPrefix(h.Name, "-") {
		flags += " --"
	}
	return fmt.Sprintf("millrace vhost ignore-header%s %s %s", flags, name, header)
}

// shellWord quotes a name for a shell, if necessary.
func shellWord(name string) string {
	const plain = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789/._-"
	if strings.Trim(name, plain) == "" {
		return name
	}
	return `"` + strings.NewReplacer(`\`, `\\`, `"`, `\"`, `$`, `\$`, "`", "\\`").Replace(name) + `"`
}

// CounterRestart describes a producer that seems to have started counting again.
type CounterRestart struct {
	Queue, Producer   string // Producer is empty once it is forgotten
	Sequence, Highest int64

	producer  dedup.Fingerprint
	droppedAt int64
}
