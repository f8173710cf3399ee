package peer

import (
	"errors"
	"log/slog"
	"maps"
	"sync"
	"time"
)

const (
	// reportEvery is the least time between two warnings about the same host and cause.
	reportEvery = time.Minute
	// maxReported limits the warnings for one cause in that time.
	maxReported = 16
)

// failures logs failed handshakes, at a limited rate.
type failures struct {
	logger *slog.Logger

	mu       sync.Mutex
	reported map[error]map[string]time.Time // by cause, then by message and host
}

// report logs a warning unless it would repeat a recent one. Each cause has its own limit, so a port scan cannot hide a wrong secret.
func (f *failures) report(message, host string, err error) {
	if errors.Is(err, errHungUp) { // TCP health checks do this, and so does a node that stops
		f.logger.Debug(message, "peer", host, "error", err)
	} else if f.isDue(causeOf(err), message+host) {
		f.logger.Warn(message, "peer", host, "error", err)
	}
}

func (f *failures) isDue(cause error, key string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	recent := f.reported[cause]
	if recent == nil {
		recent = make(map[string]time.Time)
		f.reported[cause] = recent
	}
	maps.DeleteFunc(recent, func(_ string, at time.Time) bool { return time.Since(at) >= reportEvery })
	if _, repeated := recent[key]; repeated || len(recent) >= maxReported {
		return false
	}
	recent[key] = time.Now()
	return true
}

// causeOf returns the known cause that err matches, or nil.
func causeOf(err error) error {
	for _, cause := range []error{ErrWrongSecret, ErrWrongName, errNotANode, errTimeout} {
		if errors.Is(err, cause) {
			return cause
		}
	}
	return nil
}
