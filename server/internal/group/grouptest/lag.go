package grouptest

import (
	"math/rand/v2"
	"os"
	"time"

	"github.com/millrace-mq/millrace/server/internal/group"
)

// Lag returns nil, which means a single node, unless MILLRACE_LAG is 1. Then records become safe a random time after their sync.
func Lag() group.Replicate {
	if os.Getenv("MILLRACE_LAG") != "1" {
		return nil
	}
	return func(committed func()) {
		longest := 300 * time.Microsecond
		if rand.N(50) == 0 { // now and then for longer than the journal pauses
			longest = 20 * time.Millisecond
		}
		time.AfterFunc(rand.N(longest), committed)
	}
}
