package bridge

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"

	"github.com/millrace-mq/millrace/internal/client"
	"github.com/millrace-mq/millrace/internal/forward"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/bridge/spec"
	"github.com/millrace-mq/millrace/server/internal/broker"
)

// This file removes each [sourceQueue] that its shovel no longer needs.

// shovelLink is the [Link] of a valid shovel parameter: a [shovel] or an [mqttBridge].
type shovelLink interface {
	// handOver is called when next replaces old, which is the link's job.
	handOver(r *runner, old, next *job)
	// finish is called when the parameter has been deleted.
	finish(r *runner, plan Plan)
}

// ResumeShovel is the [Resumer] of shovels.
func ResumeShovel(b *broker.Broker, vh *broker.VHost, _ Key, saved Saved) (Leaver, error) {
	s := &shovel{broker: b, host: vh}
	s.parameter.Value = string(saved.Value)
	var err error
	if s.Shovel, err = spec.ParseShovel(s.parameter.Value); s.MQTT != nil {
		return &mqttBridge{Shovel: s.Shovel, value: s.parameter.Value}, err
	}
	return s, err
}

// Save implements [Leaver].
func (s *shovel) Save() Saved { return Saved{Value: []byte(s.parameter.Value)} }

// Sources implements [Leaver].
func (s *shovel) Sources() []spec.URI {
	if s.Source.Queue != "" {
		return nil
	}
	return s.Source.URIs
}

// loadQueues reads the list of a resumed shovel, which has not run. The list of a deleted virtual host must not replace its successor's.
func (s *shovel) loadQueues(a *Attempt) error {
	if !a.job.resumed || s.broker.VHost(s.host.Name) != s.host {
		return nil
	}
	return a.job.queues.load(s.host, sourceQueuesKey(a.job.Key))
}

// deleteSourceQueues deletes the queues that the shovel's settings lead to, with their messages.
func (s *shovel) deleteSourceQueues(ctx context.Context, a *Attempt) (err error) {
	if err := s.loadQueues(a); err != nil {
		return err
	}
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
	if _, valid := next.(shovelLink); !valid {
		return nil
	}
	if next, ok := next.(*shovel); ok && s.Source.Queue == "" && next.Source.Queue == "" && next.Source.Address == s.Source.Address {
		return spec.Without(s.Source.URIs, next.Source.URIs)
	}
	return s.Sources()
}

// Leave implements [Leaver].
func (s *shovel) Leave(ctx context.Context, a *Attempt, source spec.URI, next *Attempt) (err error) {
	if err := s.loadQueues(a); err != nil {
		return err
	}
	for _, q := range a.job.queues.all() {
		if q.Broker == brokerOf(source) && (next == nil || !needs(next.Link(), q)) {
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
		conn.SetTimeout(client.CallTimeout)
		if a.job.resumed {
			err = q.checkUnused(conn)
		}
	}
	if err == nil && keepMessages {
		err = q.unbind(conn)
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

// checkUnused gives up a queue that has a consumer. This broker may have started from a backup of the one that reads it.
func (q sourceQueue) checkUnused(conn *client.Conn) error {
	_, found, err := findSourceQueue(conn, []sourceQueue{q})
	if found != nil && found.ConsumerCount > 0 {
		return forward.Final(errors.New("it has a consumer"))
	}
	return err
}

// replaceShovel lets a shovel hand over to its successor.
func (r *runner) replaceShovel(old, next *job) {
	if old == nil {
		return
	}
	if link, ok := old.Link.(shovelLink); ok {
		link.handOver(r, old, next)
	}
}

// finish does nothing: finishShovel abandons the queues, because they may be left from earlier settings of any kind.
func (*shovel) finish(*runner, Plan) {}

// handOver deletes the queues of a shovel that was deleted and created again. The new shovel takes over those that are unreachable.
func (s *shovel) handOver(r *runner, old, next *job) {
	if old.resumed { // next may already have used the queues
		return
	}
	successor, _ := next.Link.(*shovel)
	if successor == nil || len(r.queues.all()) == 0 || s.parameter.ID == successor.parameter.ID && s.host == successor.host {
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
	if link, ok := j.Link.(shovelLink); ok {
		link.finish(r, *j.Plan)
	}
	if j.Kind == Shovel && r.queues.load(j.host, sourceQueuesKey(j.Key)) == nil { // without its owner's rights, the shovel has never read them
		r.supervisor.abandon(&r.queues, false, j.log.logger)
	}
}

// abandon forgets the queues of a shovel that is gone. It deletes those of this broker, which needs no login, and logs the others.
// If a cleanup is pending, it leaves the others to that.
func (s *Supervisor) abandon(queues *sourceQueues, pending bool, logger *slog.Logger) {
	for _, left := range queues.all() {
		if vh := s.cfg.Broker.VHost(left.VHost); left.Broker != "" || vh == nil {
			if pending {
				continue
			}
			logger.Warn("a deleted shovel has left a queue that may still collect messages; delete it",
				"queue", left.Name, "queue_vhost", left.VHost, "broker", cmp.Or(left.Broker, "this one"))
		} else if q := vh.QueueNamed(left.Name); q != nil && q.Arguments[ShovelArgument] != nil {
			vh.DeleteIf(q, func() bool { return true })
		}
		_ = queues.replace(left.Name) // otherwise the next start tries again
	}
}

// abandonUnwanted calls abandon for the shovels that were deleted shortly before a crash or a change of leader. No link runs yet.
func (s *Supervisor) abandonUnwanted(vh *broker.VHost, resumed map[Key]*runner) {
	wanted, pending := make(map[string]bool), make(map[string]bool)
	for p := range s.cfg.Broker.Access().ParametersIn(vh.Name, spec.ShovelComponent) {
		wanted[sourceQueuesKey(Key{Kind: Shovel, VHost: p.VHost, Name: p.Name})] = true
	}
	for key := range resumed {
		if key.VHost == vh.Name {
			pending[sourceQueuesKey(key)] = true
		}
	}
	for _, key := range stateKeys(vh, schema.ShovelProgress) {
		if queues := new(sourceQueues); strings.HasSuffix(key, sourceQueuesSuffix) && !wanted[key] && queues.load(vh, key) == nil {
			s.abandon(queues, pending[key], s.cfg.Logger.With("vhost", vh.Name))
		}
	}
}

// needs reports whether a link is a shovel that needs the queue.
func needs(link Link, q sourceQueue) bool {
	s, ok := link.(*shovel)
	return ok && s.needs(q)
}
