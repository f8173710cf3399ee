package oauth2

import (
	"context"
	"log/slog"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/go-jose/go-jose/v4"
)

const (
	// refreshEvery is the maximum age of keys, and so how long a withdrawn key is still accepted.
	refreshEvery = 5 * time.Minute
	// retryEvery is the minimum time between reads of a source.
	retryEvery = 10 * time.Second
	// fetchTimeout is how long a login waits for keys.
	fetchTimeout = 5 * time.Second
)

// keySource is a file or URL with keys, and the keys last read from it.
type keySource struct {
	// Immutable.
	until     context.Context // cancels fetches
	from      string
	discovers bool // from is the URL of a discovery document
	client    *http.Client
	logger    *slog.Logger
	now       func() time.Time

	discovered atomic.Pointer[discovery] // the last document that was read

	mu struct {
		sync.Mutex
		keys        []jose.JSONWebKey
		read, tried time.Time
		reading     chan struct{} // closed when the current read ends; nil if there is none
	}
}

// current returns the keys. newer asks for a refresh. The caller that finds a read due performs it; others wait for it only if there are no
// keys yet or they asked for newer ones.
func (s *keySource) current(newer bool) []jose.JSONWebKey {
	s.mu.Lock()
	now := s.now()
	if reading := s.mu.reading; reading != nil {
		keys := s.mu.keys
		s.mu.Unlock()
		if keys != nil && !newer {
			return keys
		}
		<-reading
		s.mu.Lock()
		defer s.mu.Unlock()
		return s.mu.keys
	}
	if !newer && now.Sub(s.mu.read) < refreshEvery || now.Sub(s.mu.tried) < retryEvery {
		defer s.mu.Unlock()
		return s.mu.keys
	}
	s.mu.tried, s.mu.reading = now, make(chan struct{})
	s.mu.Unlock()

	keys, err := s.readKeys()

	s.mu.Lock()
	defer s.mu.Unlock()
	if err == nil {
		s.mu.keys, s.mu.read = keys, now
	} else {
		s.logger.Warn("cannot read the OAuth 2 signing keys; keeping the previous ones", "known", len(s.mu.keys), "error", err)
	}
	close(s.mu.reading)
	s.mu.reading = nil
	return s.mu.keys
}

func (s *keySource) readKeys() ([]jose.JSONWebKey, error) {
	if !isAddress(s.from) {
		return readFile(s.from)
	}
	ctx, cancel := context.WithTimeout(s.until, fetchTimeout)
	defer cancel()
	if !s.discovers {
		return fetch(ctx, s.client, s.from)
	}
	d, err := discover(ctx, s.client, s.from)
	if err != nil {
		return nil, err
	}
	s.discovered.Store(d)
	return fetch(ctx, s.client, d.Keys)
}

// announcedIssuer returns the issuer in the discovery document, or "".
func (s *keySource) announcedIssuer() string {
	if d := s.discovered.Load(); d != nil {
		return d.Issuer
	}
	return ""
}
