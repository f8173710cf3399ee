package bridge

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/bridge/numbering"
	"github.com/millrace-mq/millrace/server/internal/broker"
)

// pages keeps the pages of the links' ledgers as client state of their virtual hosts. A key has the link's id, a slash and the page's
// name. The calls for one link do not overlap.
type pages struct {
	mu     sync.Mutex            // a leaf lock
	byLink map[string]*linkPages // by the id of the link's key; find makes it
}

type linkPages struct {
	host *broker.VHost
	keys map[string]struct{}
}

// find notes the pages that the log has for the wanted links, and removes the others. Only its first call, which comes before any link
// runs, has an effect.
func (p *pages) find(b *broker.Broker, wanted map[Key]*Plan) (err error) {
	if p.byLink != nil {
		return nil
	}
	p.byLink = make(map[string]*linkPages)
	for _, h := range b.Hosts() {
		vh := h.Leader().(*broker.VHost)
		for _, key := range stateKeys(vh, schema.BridgeNumbers) {
			id, _, _ := strings.Cut(strings.TrimPrefix(key, schema.BridgeNumbers.Key("")), "/")
			p.of(vh, id).keys[key] = struct{}{}
		}
	}
	unwanted := maps.Clone(p.byLink)
	for key := range wanted {
		delete(unwanted, key.ID())
	}
	for id := range unwanted {
		err = cmp.Or(err, p.remove(id))
	}
	return err
}

func (p *pages) of(vh *broker.VHost, id string) *linkPages {
	p.mu.Lock()
	defer p.mu.Unlock()
	if l := p.byLink[id]; l == nil || l.host != vh { // a deleted virtual host has taken its pages along
		p.byLink[id] = &linkPages{vh, make(map[string]struct{})}
	}
	return p.byLink[id]
}

// load gives a ledger the link's pages. It removes a page that cannot be decoded, which can only cause duplicates.
func (p *pages) load(plan *Plan, ledger *numbering.Ledger) error {
	l := p.of(plan.host, plan.ID())
	records := make(map[string]segment.LSN)
	for key := range l.keys { // only this link changes them
		records[key] = l.host.ClientKeys.Record(key)
	}
	keys := slices.SortedFunc(maps.Keys(l.keys), func(a, b string) int { return cmp.Compare(records[a], records[b]) })
	var malformed []broker.StateChange
	for _, key := range keys {
		value, err := l.host.LoadState(key)
		if err != nil {
			return err
		}
		if ledger.Load(value) != nil {
			malformed = append(malformed, broker.StateChange{Key: key})
		}
	}
	return l.store(malformed)
}

// store logs a ledger's changes as one batch, and does not wait for the sync.
func (p *pages) store(plan *Plan, changes []numbering.Change) error {
	if len(changes) == 0 {
		return nil
	}
	id := plan.ID()
	batch := make([]broker.StateChange, len(changes))
	for i, c := range changes {
		batch[i] = broker.StateChange{Key: schema.BridgeNumbers.Key(id + "/" + c.Name), Value: c.Value}
	}
	return p.of(plan.host, id).store(batch)
}

func (l *linkPages) store(batch []broker.StateChange) error {
	if err := l.host.StoreState(batch...); err != nil {
		return err
	}
	for _, c := range batch {
		if c.Value == nil {
			delete(l.keys, c.Key)
		} else {
			l.keys[c.Key] = struct{}{}
		}
	}
	return nil
}

// remove removes the pages of a link that is gone. If the log does not take that, the next start finds them again.
func (p *pages) remove(id string) error {
	p.mu.Lock()
	l := p.byLink[id]
	delete(p.byLink, id)
	p.mu.Unlock()
	if l == nil {
		return nil
	}
	batch := make([]broker.StateChange, 0, len(l.keys))
	for key := range l.keys {
		batch = append(batch, broker.StateChange{Key: key})
	}
	return l.host.StoreState(batch...)
}
