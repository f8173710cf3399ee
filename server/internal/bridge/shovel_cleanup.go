package bridge

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"

	"github.com/millrace-mq/millrace/internal/forward"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/server/amqp"
	"github.com/millrace-mq/millrace/server/client"
	"github.com/millrace-mq/millrace/server/internal/bridge/spec"
	"github.com/millrace-mq/millrace/server/internal/broker"
)

// This file removes each [sourceQueue] that its shovel no longer needs.

// deleteSourceQueues deletes the queues that the shovel's settings lead to, with their messages.
func (s *shovel) deleteSourceQueues(ctx context.Context, a *Attempt) (err error) {
	for _, u := range s.Source.URIs {
		for _, q := range a.job.queues.all() {
			if q.Broker == brokerOf(u) {
				err = errors.Join(err, q.remove(ctx, a, u, false))
			}
		}
	}
	return err
}

// Leaves implements [Leaver].
func (s *shovel) Leaves(next Link) []spec.URI {
	switch successor, ok := next.(*shovel); {
	case !ok || s.Source.Queue != "":
		return nil
	case successor.Source.Queue == "" && successor.Source.Address == s.Source.Address:
		return spec.Without(s.Source.URIs, successor.Source.URIs)
	}
	return s.Source.URIs
}

// Leave implements [Leaver].
func (s *shovel) Leave(ctx context.Context, a *Attempt, source spec.URI, next *Attempt) (err error) {
	for _, q := range a.job.queues.all() {
		if q.Broker == brokerOf(source) && (next == nil || !next.Link().(*shovel).needs(q)) {
			err = errors.Join(err, q.remove(ctx, a, source, true))
		}
	}
	return err
}

// needs reports whether a connected shovel reads a queue, or would do so at one of its alternatives.
func (s *shovel) needs(q sourceQueue) bool {
	return s.queue.Load() == q.Name ||
		s.fromExchange.Load() && slices.ContainsFunc(s.Source.URIs, func(u spec.URI) bool { return brokerOf(u) == q.Broker && u.VHost == q.VHost })
}

// remove deletes and forgets the queue. With keepMessages, one that is not empty is only unbound, and the error says so.
func (q sourceQueue) remove(ctx context.Context, a *Attempt, u spec.URI, keepMessages bool) error {
	u.VHost = q.VHost
	conn, err := a.DialOne(ctx, Source, u)
	if err == nil {
		defer conn.Close()
		if conn.SetTimeout(client.CallTimeout); keepMessages {
			err = q.unbind(conn)
		}
	}
	if err == nil {
		_, err = conn.Ask(&amqp.QueueDelete{Queue: q.Name, IfEmpty: keepMessages}, amqp.QueueDeleteOkID)
	}
	if client.ClosedWith(err, amqp.PreconditionFailed) {
		err = forward.Final(err)
	}
	if err != nil {
		return fmt.Errorf("queue '%s' at %s: %w", q.Name, u, err)
	}
	return a.job.queues.replace(q.Name)
}

// replaceShovel deletes the queues of a shovel that was deleted and created again. The new shovel takes over those that are unreachable.
func (r *runner) replaceShovel(old, next *job) {
	s, _ := old.Link.(*shovel)
	successor, _ := next.Link.(*shovel)
	if s == nil || successor == nil || len(r.queues.all()) == 0 || s.parameter.ID == successor.parameter.ID && s.host == successor.host {
		return
	}
	ctx, cancel := context.WithTimeout(r.supervisor.serving, retireTimeout)
	defer cancel()
	if err := r.cleanUp(ctx, old, s.deleteSourceQueues); err != nil {
		old.log.logger.Warn("cannot delete the queue of a replaced shovel", "error", err)
	}
}

// finishShovel abandons the queues that a deleted shovel could not delete.
func (r *runner) finishShovel(j *job) {
	if j.Kind == Shovel && r.queues.load(j.host, sourceQueuesKey(j.Key)) == nil { // without its owner's rights, the shovel has never read them
		r.supervisor.abandon(&r.queues, j.log.logger)
	}
}

// abandon forgets the queues of a shovel that is gone. It deletes those of this broker, which needs no login, and logs the others.
func (s *Supervisor) abandon(queues *sourceQueues, logger *slog.Logger) {
	for _, left := range queues.all() {
		if vh := s.cfg.Broker.VHost(left.VHost); left.Broker != "" || vh == nil {
			logger.Warn("a deleted shovel has left a queue that may still collect messages; delete it",
				"queue", left.Name, "queue_vhost", left.VHost, "broker", cmp.Or(left.Broker, "this one"))
		} else if q := vh.QueueNamed(left.Name); q != nil && q.Arguments[ShovelArgument] != nil {
			vh.DeleteIf(q, func() bool { return true })
		}
		_ = queues.replace(left.Name) // otherwise the next start tries again
	}
}

// abandonUnwanted calls abandon for the shovels that were deleted shortly before a crash or a change of leader. No link runs yet.
func (s *Supervisor) abandonUnwanted() {
	for _, h := range s.cfg.Broker.Hosts() {
		vh, keys := h.Leader().(*broker.VHost), make(map[string]bool)
		vh.Queues.Lock()
		for key := range vh.EachState {
			if schema.PrefixOf(key) == schema.ShovelProgress && strings.HasSuffix(key, sourceQueuesSuffix) {
				keys[key] = true
			}
		}
		vh.Queues.Unlock()
		for p := range s.cfg.Broker.Access().ParametersIn(vh.Name, spec.ShovelComponent) {
			delete(keys, sourceQueuesKey(Key{Kind: Shovel, VHost: p.VHost, Name: p.Name}))
		}
		for key := range keys {
			if queues := new(sourceQueues); queues.load(vh, key) == nil {
				s.abandon(queues, s.cfg.Logger.With("vhost", vh.Name))
			}
		}
	}
}
