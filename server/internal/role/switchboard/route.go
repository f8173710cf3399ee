package switchboard

import (
	"bytes"
	"slices"
	"time"

	wire "github.com/millrace-mq/millrace/internal/wire/streamwire"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/frontend"
	"github.com/millrace-mq/millrace/server/internal/frontend/streams"
)

// anyShard stands for a shard that has a link. It gets what all shards answer alike, and frames that they all refuse.
const anyShard = -1

// route returns the sink for a frame of the client, or nil if the connection must end.
func (b *board) route(frame []byte) *sink {
	b.keepAlive()
	f := wire.Parse(frame)
	switch f.Key {
	case wire.Heartbeat:
		return nowhere()
	case wire.Publish:
		return b.toHolder(id{wire.DeclarePublisher, f.Uint8()}, nil)
	case wire.Credit:
		return b.toHolder(id{wire.Subscribe, f.Uint8()}, nil)
	case wire.StoreOffset:
		f.Text()
		return b.to(b.shardOf(f.Text()), nil)
	case wire.ConsumerUpdate, wire.ConsumerUpdate | wire.Response:
		return b.to(int(f.Uint32()%streams.ShardModulus)%b.cfg.Shards, nil)
	}
	return b.routeRequest(&f, frame)
}

func (b *board) routeRequest(f *wire.Frame, frame []byte) *sink {
	shard, correlation := anyShard, f.Uint32()
	switch f.Key {
	case wire.DeclarePublisher:
		number, _ := f.Uint8(), f.Text()
		return b.claim(id{f.Key, number}, &holder{stream: f.Text(), correlation: correlation}, wire.PreconditionFailed)
	case wire.Subscribe:
		return b.claim(id{f.Key, f.Uint8()}, &holder{stream: f.Text(), correlation: correlation}, wire.SubscriptionExists)
	case wire.DeletePublisher:
		return b.release(id{wire.DeclarePublisher, f.Uint8()})
	case wire.Unsubscribe:
		return b.release(id{wire.Subscribe, f.Uint8()})
	case wire.CommandVersions, wire.SASLAuthenticate:
		return b.toAll(f.Key, frame)
	case wire.Close:
		b.close(correlation)
		return nil
	case wire.QuerySequence, wire.QueryOffset:
		f.Text()
		fallthrough
	case wire.Create, wire.Delete, wire.StreamStats, wire.ResolveOffset:
		shard = b.shardOf(f.Text())
	case wire.CreateSuperStream, wire.DeleteSuperStream:
		shard = 0
	case wire.Route:
		f.Text()
		fallthrough
	case wire.Partitions:
		if b.cfg.Directory().Shared(b.cfg.VHost, access.SuperStream, f.Text()) == nil {
			shard = 0
		}
	case wire.Metadata: // only the first shard knows the streams that are not partitions
		isPlain := func(name string) bool {
			_, partition := b.cfg.Directory().ShardOf(b.cfg.VHost, name)
			return !partition
		}
		if slices.ContainsFunc(f.Texts(), isPlain) || f.Err() != nil {
			shard = 0
		}
	}
	return b.to(shard, func(l *link) { l.requests++ })
}

func (b *board) shardOf(stream string) int {
	shard, _ := b.cfg.Directory().ShardOf(b.cfg.VHost, stream)
	return shard % b.cfg.Shards // the name may stand for a new host, and the links are then about to end
}

// to returns the sink of a shard, and opens its link if necessary. It calls note, unless that is nil, with the lock held.
func (b *board) to(shard int, note func(*link)) *sink {
	b.mu.Lock()
	defer b.mu.Unlock()
	if shard == anyShard {
		if shard = b.cfg.First; b.links[shard] == nil {
			shard = max(slices.IndexFunc(b.links, func(l *link) bool { return l != nil }), 0)
		}
	}
	admitted := true
	if b.links[shard] == nil && !b.ended {
		b.mu.Unlock()
		admitted = b.open(shard, nil)
		b.mu.Lock()
	}
	l := b.links[shard]
	if l == nil || b.ended || !admitted {
		return nil
	}
	if note != nil {
		note(l)
	}
	return &l.out
}

// holderShard returns the shard that has an id, or anyShard.
func (b *board) holderShard(of id) int {
	b.mu.Lock()
	defer b.mu.Unlock()
	if h := b.ids[of]; h != nil {
		return h.link.shard
	}
	return anyShard
}

func (b *board) toHolder(of id, note func(*link)) *sink { return b.to(b.holderShard(of), note) }

// claim gives an id to a new holder, whose frames may follow before the response. If the id is in use, claim answers with a code, because
// another shard would not know.
func (b *board) claim(wanted id, h *holder, inUse wire.Code) *sink {
	if b.holderShard(wanted) != anyShard {
		b.in.send(&b.out, wire.Append(nil, wanted.command|wire.Response, h.correlation, inUse))
		return nowhere()
	}
	return b.to(b.shardOf(h.stream), func(l *link) {
		l.requests++
		h.link, b.ids[wanted] = l, h
	})
}

func (b *board) release(of id) *sink {
	return b.toHolder(of, func(l *link) {
		l.requests++
		delete(b.ids, of)
	})
}

// toAll routes a request that changes the whole connection. One link answers it, and later links get it too.
func (b *board) toAll(command wire.Key, frame []byte) *sink {
	if len(frame) < wire.Size(frame) { // larger than a handshake may be
		return nil
	}
	var others []*link
	to := b.to(anyShard, func(answers *link) {
		others = slices.DeleteFunc(b.linksLocked(), func(l *link) bool { return l == answers })
		for _, l := range others {
			l.repeats[command]++
		}
		if answers.requests++; command == wire.CommandVersions {
			b.versions = bytes.Clone(frame)
		} else {
			answers.renewal = bytes.Clone(frame)
		}
	})
	for _, l := range others {
		b.in.send(&l.out, frame)
	}
	return to
}

// close answers the client's Close, after all shards have sent their last confirms.
func (b *board) close(correlation uint32) {
	b.mu.Lock()
	all := b.linksLocked()
	for _, l := range all {
		l.closing = true
	}
	b.mu.Unlock()
	for _, l := range all {
		b.in.send(&l.out, wire.Append(nil, wire.Close, correlation, wire.OK, ""))
	}
	b.workers.Wait()
	b.conn.SetWriteDeadline(time.Now().Add(frontend.LastWriteTimeout))
	b.in.send(&b.out, wire.Append(nil, wire.Close|wire.Response, correlation, wire.OK))
}
