package httpauth

import (
	"sync/atomic"
	"time"

	"github.com/millrace-mq/millrace/server/internal/access"
)

// user is a user whom the service has accepted. It implements [access.Remote].
type user struct {
	service        *Service
	name, ip, tags string
	clientID       string // empty except for MQTT
	since          time.Time
	unanswered     atomic.Uint64
}

// recheckEvery is how long a connection reuses its own answers before it consults the cache again.
const recheckEvery = time.Second

// Generation implements [access.Authority].
func (u *user) Generation() uint64 { return uint64(u.service.now().Sub(u.since) / recheckEvery) }

// Unanswered implements [access.Remote].
func (u *user) Unanswered() uint64 { return u.unanswered.Load() }

// MayEnter implements [access.Authority].
func (u *user) MayEnter(vhost string) bool {
	return u.ask(u.service.cfg.VHostURL, u.vhostQuery(vhost))
}

// Allows implements [access.Authority].
func (u *user) Allows(vhost string, o access.Operation, r access.Resource) bool {
	return u.ask(u.service.cfg.ResourceURL, u.resourceQuery(vhost, r, o))
}

// AllowsTopic implements [access.Authority].
func (u *user) AllowsTopic(vhost string, o access.Operation, exchange, key string) bool {
	return u.ask(u.service.cfg.TopicURL, u.topicQuery(vhost, exchange, key, o))
}

func (u *user) ask(address, query string) bool {
	a, err := u.service.ask(address, query)
	if err != nil {
		u.unanswered.Add(1)
		u.service.logger.Warn("access refused: no response from the HTTP auth backend", "user", u.name, "error", err)
	} else if a.reason != "" {
		u.service.logger.Info("access denied by the HTTP auth backend", "user", u.name, "reason", a.reason)
	}
	return a.allowed
}
