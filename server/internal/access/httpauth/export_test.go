package httpauth

import (
	"net/http"
	"time"
)

// SetClock has the time come from elsewhere. Called before anybody logs in.
func (s *Service) SetClock(now func() time.Time) { s.now = now }

// SetTransport has questions go elsewhere than over the network.
func (s *Service) SetTransport(t http.RoundTripper) { s.client.Transport = t }

// Remembered returns how many answers are kept.
func (s *Service) Remembered() int {
	s.cache.mu.Lock()
	defer s.cache.mu.Unlock()
	return len(s.cache.mu.recent) + len(s.cache.mu.older)
}
