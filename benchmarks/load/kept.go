package load

import (
	"context"
	"fmt"
	"time"

	"github.com/millrace-mq/millrace/internal/client"
)

// KeptQueues passes a workload's empty queues from one run to the next on the same broker. Declaring and deleting a thousand queues
// can take much longer than a run. The zero value has none yet.
type KeptQueues struct {
	DeclareTime time.Duration // of the last declaration

	workload *Workload // nil unless queues are waiting for the next run
	address  client.Address
}

// keepsQueues reports whether a run that ends well leaves nothing in its queues that a next one could receive.
func (w *Workload) keepsQueues() bool {
	return w.Kept != nil && w.Mode == ModeFlow && w.Recording == nil && !w.Reconnect && !w.keepsConsumed()
}

// declare hands the kept queues to a run, or makes new ones.
func (k *KeptQueues) declare(ctx context.Context, a client.Address, w Workload) error {
	if k.workload != nil {
		k.workload = nil
		if _, err := countReady(ctx, a, &w); err == nil { // they may have expired or been deleted
			return nil
		}
	}
	w.Kept = nil
	began := time.Now()
	err := declare(ctx, a, &w)
	k.DeclareTime = time.Since(began)
	return err
}

// Remove deletes the kept queues, even if ctx has ended.
func (k *KeptQueues) Remove(ctx context.Context) error {
	if k.workload == nil {
		return nil
	}
	c, err := reach(context.WithoutCancel(ctx), k.address, 0)
	if err == nil {
		defer c.HangUp()
		err = closeAfter(c, remove(c, k.workload))
	}
	if err != nil {
		return fmt.Errorf("queues were not deleted: %w", err)
	}
	k.workload = nil
	return nil
}
