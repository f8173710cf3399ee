package broker_test

import (
	"context"
	"crypto/rand"
	"errors"
	"testing"

	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
)

// sendMixedBacklog fills several small files with live messages whose average size says little about any file.
func sendMixedBacklog(c *coretest.Client) {
	c.Durable("backlog")
	for i := range 120 {
		body := make([]byte, 100+9900*(i/100))
		rand.Read(body)
		c.Send("backlog", string(body))
	}
}

func TestCompactionLeavesLiveFilesOfMixedSizesAlone(t *testing.T) {
	t.Parallel()
	f := coretest.OpenWith(t, coretest.SmallFiles)
	sendMixedBacklog(f.Client())
	f.Pass()
	coretest.Want(t, "compactions", f.Broker.CompactionStats().Runs, 0)
}

func TestOfflineCompactionEndsAndIsNotRepeated(t *testing.T) {
	t.Parallel()
	f := coretest.OpenWith(t, coretest.SmallFiles)
	sendMixedBacklog(f.Client())
	f.Stop()
	ctx, cancel := context.WithTimeout(t.Context(), coretest.Patience)
	defer cancel()
	first, err := broker.Compact(ctx, f.Config, true)
	second, again := broker.Compact(ctx, f.Config, true)
	if err := errors.Join(err, again); err != nil {
		t.Fatal(err)
	}
	// The second run may merge the last file with the segment that the first run began.
	if first.Survivors < 120 || first.Survivors > 150 || second.Survivors > 15 {
		t.Errorf("120 messages: %d records written, then %d", first.Survivors, second.Survivors)
	}
	f.Start()
	coretest.Want(t, "messages", f.Client().Ready("backlog"), 120)
}

// A cluster may yet start from a restored folder, so the tool must not treat it as a single node's start would.
func TestOfflineCompactionKeepsWhatAClusterKeeps(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	f.Succeeds(f.KeepTransient(true))
	f.Client().Exchange(topology.ExchangeDeclaration{Name: "passing", Type: "fanout"})
	f.Stop()
	f.Succeeds(coretest.ErrorOf(broker.Compact(t.Context(), f.Config, true)))
	f.Succeeds(broker.Amend(f.Config, func(b *broker.Broker) error {
		_, exists := b.VHost("/").ExchangeNamed("passing")
		coretest.Want(t, "the exchange exists", exists, true)
		return nil
	}))
	f.Start()
}
