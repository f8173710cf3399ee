package bridge

import (
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/bridge/spec"
	"github.com/millrace-mq/millrace/server/internal/broker"
)

// removedLink is a link whose cleanup has a fixed result.
type removedLink struct {
	Leaver
	result   error
	attempts atomic.Int32
}

func (*removedLink) Sources() []spec.URI { return []spec.URI{{}} }
func (*removedLink) Save() Saved         { return Saved{} }

func (l *removedLink) Retire(context.Context, *Attempt) error {
	l.attempts.Add(1)
	return l.result
}

func (l *removedLink) Leave(ctx context.Context, a *Attempt, _ spec.URI, _ *Attempt) error {
	return l.Retire(ctx, a)
}

func TestPasswordsAreForgottenWhenTheirCleanupEnds(t *testing.T) {
	t.Parallel()
	b, err := broker.Open(broker.Config{Data: t.TempDir(), SegmentSize: 1 << 20})
	if err != nil {
		t.Fatal(err)
	}
	defer b.Close()
	for name, c := range map[string]struct {
		result   error
		age      time.Duration
		owner    access.SavedLogin
		attempts int32
	}{
		"done":          {attempts: 2},
		"a week old":    {result: errors.New("unreachable"), age: cleanupTime + time.Hour, attempts: 2},
		"owner deleted": {owner: access.SavedLogin{Identity: access.Identity{Name: "gone"}}},
	} {
		t.Run(name, func(t *testing.T) {
			link := &removedLink{result: c.result}
			s := New(Config{Broker: b, Logger: slog.New(slog.DiscardHandler), Resumers: map[Kind]Resumer{
				Shovel: func(*broker.Broker, *broker.VHost, Key, Saved) (Leaver, error) { return link, nil },
			}})
			r := newRunner(s, Key{Kind: Shovel, VHost: "/", Name: "s"})
			j := r.newJob(&Plan{Key: r.key, Owner: c.owner, Link: link, host: b.VHost("/")})
			j.removed = time.Now().Add(-c.age)
			r.saveLink(j)
			j.store(r.recordKey()+"/former", r.encode(j, j.removed, new(0)))
			j.store(r.recordKey()+"/malformed", r.encode(j, j.removed, new(1)))
			s.Start()
			defer s.Abort()
			brokertest.Eventually(t, "no records", func() bool { return len(stateKeys(j.host, schema.BridgeCleanup)) == 0 })
			if got := link.attempts.Load(); got != c.attempts {
				t.Errorf("%d attempts, want %d", got, c.attempts)
			}
		})
	}
}
