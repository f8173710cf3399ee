package federation

import (
	"fmt"
	"time"

	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/bridge"
)

// delegate is a user who points a link at exchanges or queues, but does not own its upstream. The link logs in as the owner, so without a
// check of its own it would lend the owner's permissions to this user.
type delegate struct {
	user access.SavedLogin
	of   string // the policy or set that the user has set
}

// check refuses unless the user may do something in a virtual host. It waits for a server if the user is of an external backend.
func (d delegate) check(control *access.Control, vhost string, may func(*access.Cache) error) error {
	if user, ok := control.State().UserOf(d.user.Identity); ok && user.MayAdminister() {
		return nil // an administrator can take any permission
	}
	login, err := control.OwnerLogin(d.user, vhost, time.Now())
	if err == nil {
		err = may(access.NewCache(control, login.In(vhost)))
	}
	if err != nil {
		return fmt.Errorf("%s: %w", d.of, err)
	}
	return nil
}

// mayRun refuses unless the user may write to the link's local exchange or queue, and may read its source if that is in this broker.
func (d delegate) mayRun(control *access.Control, w wanted) error {
	resource := access.Exchange
	if w.Kind == bridge.FederatedQueue {
		resource = access.Queue
	}
	err := d.check(control, w.VHost, func(permits *access.Cache) error { return permits.Check(access.Write, resource(w.Local)) })
	for _, uri := range w.upstream.URIs {
		if err == nil && uri.IsLocal() {
			err = d.check(control, uri.VHost, func(permits *access.Cache) error { return mayReadAll(permits, resource(w.Remote)) })
		}
	}
	return err
}

// mayReadAll refuses unless a user may have every message of an exchange or a queue.
func mayReadAll(permits *access.Cache, source access.Resource) error {
	if err := permits.Check(access.Read, source); err != nil || source.Kind == access.KindQueue {
		return err
	}
	who := permits.Subject()
	if permits.RestrictsTopics(source.Name) {
		return fmt.Errorf("user '%s' may be limited to some topics of exchange '%s' in vhost '%s', and must own the upstream to federate from it",
			who.User, source.Name, who.VHost)
	}
	if source.Name == router.EventExchange && who.VHost == router.EventVHost {
		return permits.CheckEvents(source.Name)
	}
	return nil
}
