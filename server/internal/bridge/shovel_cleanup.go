package bridge

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/internal/forward"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/server/amqp"
	"github.com/millrace-mq/millrace/server/client"
	"github.com/millrace-mq/millrace/server/internal/bridge/spec"
	"github.com/millrace-mq/millrace/server/internal/broker"
)

// This file removes each [sourceQueue] that its shovel no longer needs.

const (
	// cleanupTime is how long a deleted shovel tries to reach its source, and maxCleanups how many may do so at once.
	cleanupTime = time.Hour
	maxCleanups = 100
)

// deleteSourceQueues deletes the queues that the shovel's settings lead to, with their messages.
func (s *shovel) deleteSourceQueues(ctx context.Context, a *Attempt) error {
	return s.removeSourceQueues(ctx, a, s.Source.URIs, func(conn *client.Conn, q sourceQueue) error {
		_, err := conn.Ask(&amqp.QueueDelete{Queue: q.Name}, amqp.QueueDeleteOkID)
		return err
	})
}

// leaveSources unbinds the queues that the next settings will not read. One that has messages stays, since a change of settings must not
// delete them. The shovel finds it again if the new URI is another address of the same broker.
func (s *shovel) leaveSources(ctx context.Context, a *Attempt, next *shovel) error {
	left := slices.DeleteFunc(slices.Clone(s.Source.URIs), func(old spec.URI) bool {
		return next.Source.Queue == "" && next.Source.Address == s.Source.Address && slices.ContainsFunc(next.Source.URIs, func(u spec.URI) bool {
			return brokerOf(u) == brokerOf(old) && u.VHost == old.VHost && u.Hostname == old.Hostname
		})
	})
	return s.removeSourceQueues(ctx, a, left, func(conn *client.Conn, q sourceQueue) error {
		err := q.unbind(conn)
		if err == nil {
			_, err = conn.Ask(&amqp.QueueDelete{Queue: q.Name, IfEmpty: true}, amqp.QueueDeleteOkID)
		}
		return err
	})
}

// removeSourceQueues calls remove for each queue at one of the URIs, and forgets the queue if that succeeds.
func (s *shovel) removeSourceQueues(ctx context.Context, a *Attempt, uris []spec.URI, remove func(*client.Conn, sourceQueue) error) (failed error) {
	if len(s.queues) == 0 {
		return nil
	}
	kept := slices.DeleteFunc(slices.Clone(s.queues), func(q sourceQueue) bool {
		i := slices.IndexFunc(uris, func(u spec.URI) bool { return brokerOf(u) == q.Broker })
		if i < 0 {
			return false
		}
		u := uris[i]
		u.VHost = q.VHost
		conn, err := a.DialOne(ctx, Source, u)
		if err == nil {
			defer conn.Close()
			conn.SetTimeout(client.CallTimeout)
			err = remove(conn, q)
		}
		if err != nil {
			failed = errors.Join(failed, fmt.Errorf("queue '%s' at %s: %w", q.Name, u, err))
		}
		return err == nil
	})
	return errors.Join(failed, s.storeSourceQueues(a.job.Key, kept))
}

// changeShovel lets a shovel clean up with its old settings, before it runs with the next.
func (r *runner) changeShovel(old, next *job) {
	s, _ := old.Link.(*shovel)
	successor, _ := next.Link.(*shovel)
	if s == nil || successor == nil || len(s.queues) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(r.supervisor.serving, retireTimeout)
	defer cancel()
	err := r.attempt(ctx, old, func(ctx context.Context, a *Attempt) error {
		if s.parameter.ID != successor.parameter.ID || s.host != successor.host { // it was deleted and created again
			return s.deleteSourceQueues(ctx, a)
		}
		return s.leaveSources(ctx, a, successor)
	})
	if err != nil {
		old.log.logger.Warn("the queue of a shovel's former source is kept", "error", err)
	}
}

// finishShovel deals with the queues that a deleted shovel could not delete at once. ctx ends if a shovel of its name is created, which
// then takes them over.
func (r *runner) finishShovel(ctx context.Context, j *job) {
	s, _ := j.Link.(*shovel)
	if s == nil {
		return
	}
	key := sourceQueuesKey(j.Key)
	if stored, _ := loadSourceQueues(s.host, key); len(stored) > 0 { // without its owner's rights, the shovel has never read them
		s.queues = stored
	}
	if len(s.queues) == 0 {
		return
	}
	defer r.supervisor.cleanups.Add(-1)
	if r.supervisor.cleanups.Add(1) <= maxCleanups {
		trying, cancel := context.WithTimeout(ctx, cleanupTime)
		defer cancel()
		_ = forward.Retry(trying, new(forward.Meter), j.ReconnectDelay, func(ctx context.Context) (err error) { // abandon logs what is left
			_ = r.attempt(ctx, j, func(ctx context.Context, a *Attempt) error { // a refused owner ends the retries
				err = s.deleteSourceQueues(ctx, a)
				return nil
			})
			if client.ClosedWith(err, amqp.AccessRefused) || client.ClosedWith(err, amqp.NotAllowed) {
				return forward.Final(err)
			}
			return err
		})
	}
	if ctx.Err() == nil {
		r.supervisor.abandon(s.host, key, s.queues, j.log.logger)
	}
}

// abandon forgets the queues of a shovel that is gone. It deletes those of this broker, which needs no login, and logs the others.
func (s *Supervisor) abandon(host *broker.VHost, key string, queues []sourceQueue, logger *slog.Logger) {
	for _, left := range queues {
		if vh := s.cfg.Broker.VHost(left.VHost); left.Broker != "" || vh == nil {
			logger.Warn("a deleted shovel has left a queue that may still collect messages; delete it",
				"queue", left.Name, "queue_vhost", left.VHost, "broker", cmp.Or(left.Broker, "this one"))
		} else if q := vh.QueueNamed(left.Name); q != nil && q.Arguments[ShovelArgument] != nil {
			vh.DeleteIf(q, func() bool { return true })
		}
	}
	_ = host.StoreState(broker.StateChange{Key: key}) // otherwise the next start tries again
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
			if queues, err := loadSourceQueues(vh, key); err == nil {
				s.abandon(vh, key, queues, s.cfg.Logger.With("vhost", vh.Name))
			}
		}
	}
}
