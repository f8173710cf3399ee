package oauth2

import (
	"net/http"
	"time"
)

// SetClock replaces the clock. Call it before the first login.
func (t *Tokens) SetClock(now func() time.Time) {
	t.now = now
	for _, s := range t.resources[0].keys {
		s.now = now
		s.mu.read = now()
	}
}

// SetTransport replaces the network.
func (t *Tokens) SetTransport(from http.RoundTripper) {
	for _, s := range t.resources[0].keys {
		s.client.Transport = from
	}
}
