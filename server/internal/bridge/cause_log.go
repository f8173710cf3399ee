package bridge

import (
	"log/slog"
	"regexp"
	"sync"
	"time"

	"github.com/millrace-mq/millrace/internal/forward"
)

// causeLog logs the state of a link: each cause of a failure once, however often the link tries again.
type causeLog struct {
	logger *slog.Logger // immutable

	mu struct { // a leaf lock
		sync.Mutex
		told    map[string]bool // the causes that have been logged since the link last ran for a while
		running time.Time       // since when it runs; zero while it does not
		warning string          // the one that was logged last
		toldUp  bool            // the last line says that it runs
	}
}

const (
	// steadyAfter is how long a link must have run for a known cause to be news again.
	steadyAfter = time.Minute
	// mostCauses limits the lines for one outage, since another broker chooses their text.
	mostCauses = 16
)

// numbers matches what differs between two failures of the same cause, such as the local port.
var numbers = regexp.MustCompile(`[0-9]+`)

func (l *causeLog) report(state forward.State, cause string) {
	switch {
	case state == forward.Running && l.noteRunning():
		l.logger.Info("bridge is running")
	case cause != "" && l.noteFailure(cause):
		l.logger.Warn("bridge is "+string(states[state]), "cause", cause)
	}
}

// noteRunning reports whether it is news that the link runs.
func (l *causeLog) noteRunning() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.mu.running.IsZero() {
		l.mu.running = time.Now()
	}
	news := !l.mu.toldUp
	l.mu.toldUp = true
	return news
}

// noteFailure reports whether a cause is news.
func (l *causeLog) noteFailure(cause string) bool {
	cause = numbers.ReplaceAllString(cause, "")
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.mu.told == nil || !l.mu.running.IsZero() && time.Since(l.mu.running) >= steadyAfter {
		l.mu.told = make(map[string]bool)
	}
	l.mu.running = time.Time{}
	if l.mu.told[cause] || len(l.mu.told) >= mostCauses {
		return false
	}
	l.mu.told[cause], l.mu.toldUp = true, false
	return true
}

// noteWarning reports whether a warning is news.
func (l *causeLog) noteWarning(text string) bool {
	text = numbers.ReplaceAllString(text, "")
	l.mu.Lock()
	defer l.mu.Unlock()
	news := text != l.mu.warning
	l.mu.warning = text
	return news
}
