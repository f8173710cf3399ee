package oauth2

import (
	"net/http"
	"time"
)

// SetClock has the time come from elsewhere. Called before anybody logs in.
func (t *Tokens) SetClock(now func() time.Time) {
	t.now = now
	for _, s := range t.keys {
		s.now = now
		s.mu.read = now()
	}
}

// SetTransport has keys come from elsewhere than over the network.
func (t *Tokens) SetTransport(from http.RoundTripper) {
	for _, s := range t.keys {
		s.client.Transport = from
	}
}
