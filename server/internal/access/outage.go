package access

import (
	"errors"
	"time"
)

// Outage is a series of logins that a backend could not check. It ends with the next one that the backend answers.
type Outage struct {
	Since, Last time.Time
	Cause       error // nil if there is no outage
}

// Outages returns the outages of the backends that keep track of theirs, by the names of their steps.
func (c *Control) Outages() map[string]Outage {
	found := make(map[string]Outage)
	for _, s := range c.steps {
		if b, ok := s.Backend.(interface{ Outage() Outage }); ok {
			if outage := b.Outage(); outage.Cause != nil {
				found[s.Name] = outage
			}
		}
	}
	return found
}

// IsVerdict reports whether the result of a login says anything about its password. Otherwise it must neither delay later logins nor
// end their delay. A wrong password of one backend's user counts even during another's outage.
func IsVerdict(err error) bool {
	return !errors.Is(err, ErrUnavailable) || errors.Is(err, ErrWrongPassword)
}
