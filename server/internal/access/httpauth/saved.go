package httpauth

import (
	"fmt"
	"net/url"

	"github.com/millrace-mq/millrace/server/internal/access"
)

// Save implements [access.Saver]. Questions about permissions need no password.
func (u *user) Save() string {
	saved := url.Values{"ip": {u.ip}, "tags": {u.tags}}
	if u.clientID != "" {
		saved.Set("client_id", u.clientID)
	}
	return saved.Encode()
}

// Resume implements [access.Resumer]. It asks one question, to tell a service that gives no answer from one that denies.
//
// Thousands of logins may be resumed at a start. So after a timeout, Resume fails at once for a few times as long.
func (s *Service) Resume(name, vhost, rights string) (access.Authority, error) {
	saved, err := url.ParseQuery(rights)
	if err != nil {
		return nil, fmt.Errorf("saved login: %w", err)
	}
	asked := s.now()
	if asked.UnixNano() < s.resumeAfter.Load() {
		return nil, access.ErrUnavailable
	}
	u := &user{service: s, name: name, ip: saved.Get("ip"), tags: saved.Get("tags"), clientID: saved.Get("client_id"), since: asked}
	if _, err := s.ask(s.cfg.VHostURL, u.vhostQuery(vhost)); err != nil {
		if now := s.now(); now.Sub(asked) >= s.cfg.Timeout {
			s.resumeAfter.Store(now.Add(timeoutsToSkip * s.cfg.Timeout).UnixNano())
		}
		return nil, fmt.Errorf("%w: %w", access.ErrUnavailable, err)
	}
	return u, nil
}

// timeoutsToSkip is how long Resume leaves the service alone after a timeout, as a multiple of that timeout.
const timeoutsToSkip = 3
