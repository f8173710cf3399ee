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
		switch n := rand.N(200); {
		case n == 0: // now and then for longer than the journal pauses
			time.AfterFunc(rand.N(20*time.Millisecond), committed)
		case n < 40:
			time.AfterFunc(rand.N(time.Millisecond), committed)
		default: // a timer takes a millisecond on an idle machine, too long for every sync
			go committed()
		}
	}
}
