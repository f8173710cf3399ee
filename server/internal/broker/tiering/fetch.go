package tiering

import (
	"context"

	"github.com/millrace-mq/millrace/internal/chans"
	"github.com/millrace-mq/millrace/internal/cold"
)

// Fetch downloads a fragment for a caller that is not a consumer. It takes its turn in the pool, and does not retry.
func (t *Tier) Fetch(ctx context.Context, o cold.Object) (*cold.Fragment, error) {
	pool := t.cfg.Pool
	if pool == nil {
		return nil, errNoTarget
	}
	ctx, cancel := chans.Until(ctx, t.ctx.Done())
	defer cancel()
	release, err := pool.reads.acquire(ctx, memoryOf(o))
	if err != nil {
		return nil, err
	}
	defer release()
	return pool.Get(ctx, o)
}
