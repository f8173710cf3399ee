package coldtest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/millrace-mq/millrace/internal/cold"
	"github.com/millrace-mq/millrace/server/internal/broker/tiering"
)

// ErrDown is the error of all requests during an outage.
var ErrDown = errors.New("the bucket is down")

// Request is a kind of request, or its reply.
type Request string

// The points at which [Bucket.Before] is called.
const (
	Put      Request = "put"
	PutReply Request = "reply to a put" // the object is stored
	List     Request = "list"
	Get      Request = "get"
)

// Bucket implements [cold.Store] and [tiering.Writer]. The zero value is empty.
type Bucket struct {
	Down atomic.Bool
	// Before may delay a request, or make it fail.
	Before atomic.Pointer[func(context.Context, Request) error]

	Requests, Downloaded atomic.Int64

	mu      sync.Mutex
	objects map[string][]byte
	resumed chan struct{} // nil unless requests hang
}

// Target returns the target for one node.
func (b *Bucket) Target() tiering.Target { return tiering.Target{Pool: tiering.NewPool(b), Writer: b} }

// Hang makes requests wait, or lets them go on.
func (b *Bucket) Hang(hang bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if hang && b.resumed == nil {
		b.resumed = make(chan struct{})
	} else if !hang && b.resumed != nil {
		close(b.resumed)
		b.resumed = nil
	}
}

func (b *Bucket) begin(ctx context.Context, r Request) error {
	b.mu.Lock()
	resumed := b.resumed
	b.mu.Unlock()
	if resumed != nil {
		select {
		case <-resumed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	b.Requests.Add(1)
	if b.Down.Load() {
		return ErrDown
	}
	if before := b.Before.Load(); before != nil {
		return (*before)(ctx, r)
	}
	return nil
}

// Origin implements [tiering.Writer].
func (*Bucket) Origin() (cold.Origin, error) { return cold.Origin{Line: "line"}, nil }

// Verify implements [tiering.Writer].
func (*Bucket) Verify(context.Context) error { return nil }

// Put implements [tiering.Writer].
func (b *Bucket) Put(ctx context.Context, o cold.Object, content []byte) error {
	if err := b.begin(ctx, Put); err != nil {
		return err
	}
	b.Set(o, bytes.Clone(content))
	return b.begin(ctx, PutReply)
}

// Set replaces an object, or deletes it if content is nil. It returns the former content.
func (b *Bucket) Set(o cold.Object, content []byte) (former []byte) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.objects == nil {
		b.objects = make(map[string][]byte)
	}
	former = b.objects[o.Name()]
	if b.objects[o.Name()] = content; content == nil {
		delete(b.objects, o.Name())
	}
	return former
}

// Objects returns all objects, by name.
func (b *Bucket) Objects() []cold.Object { return b.listed("", "") }

func (b *Bucket) listed(prefix, after string) (all []cold.Object) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, name := range slices.Sorted(maps.Keys(b.objects)) {
		if o, ok := cold.ParseName(name); ok && strings.HasPrefix(name, prefix) && name > after {
			all = append(all, o)
		}
	}
	return all
}

// List implements [cold.Store].
func (b *Bucket) List(ctx context.Context, folder string, offset uint64, most int) ([]cold.Object, error) {
	if err := b.begin(ctx, List); err != nil {
		return nil, err
	}
	all := b.listed(folder, cold.NamesAfter(folder, offset))
	return all[:min(len(all), most)], nil
}

// Get implements [cold.Store].
func (b *Bucket) Get(ctx context.Context, o cold.Object) (*cold.Fragment, error) {
	if err := b.begin(ctx, Get); err != nil {
		return nil, err
	}
	b.mu.Lock()
	content, found := b.objects[o.Name()]
	b.mu.Unlock()
	if !found {
		return nil, fmt.Errorf("%s does not exist", o.Name())
	}
	b.Downloaded.Add(int64(len(content)))
	return cold.Parse(o, content)
}
