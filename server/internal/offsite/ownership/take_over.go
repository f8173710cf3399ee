package ownership

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/millrace-mq/millrace/internal/chans"
)

// ClaimTime is how long a running broker may take to refute a claim that it is lost: two of its checks.
const ClaimTime = 20 * time.Second

// TakeOver gives a line the objects of another, and fences that one. An empty original means the line's parent. If the original has gone on
// with a new line, that is meant. The lines that it has claimed pass too. TakeOver returns the lines that it has taken, and may be repeated.
//
// Unless force is set, it first claims the original, and fails if that one's broker answers within [ClaimTime].
func (t *Target) TakeOver(ctx context.Context, line, original string, force bool) (taken []string, err error) {
	lines, err := t.Lines(ctx)
	if err == nil {
		taken, err = lines.planTakeOver(line, original)
	}
	if err == nil {
		err = t.checkBucket(ctx)
	}
	if err == nil && !force && len(taken) > 0 && lines.byID[taken[0]].exists {
		err = t.checkLost(ctx, taken[0], line)
	}
	if err != nil {
		return nil, err
	}
	for _, other := range slices.Backward(taken) { // a repeat finds the earlier lines only through the later ones
		if r := lines.byID[other]; r.exists && r.first(takenFact) == "" {
			err = t.ensure(ctx, factName(other, takenFact, dated(time.Now(), line)))
		}
		if err == nil { // after the fence, so that the objects never have two owners
			err = t.ensure(ctx, factName(line, hasFact, other))
		}
		if err != nil {
			return nil, err
		}
	}
	return taken, nil
}

// checkLost fails if a line's broker refutes another line's claim. If it fails, it withdraws a claim that it has made, because a restore
// believes a claim that stands.
func (t *Target) checkLost(ctx context.Context, original, by string) (err error) {
	claim := factName(original, claimedFact, by)
	before, err := t.readFacts(ctx, original)
	if err != nil {
		return err
	}
	defer func() {
		if err != nil && !slices.Contains(before.values[claimedFact], by) {
			ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), ClaimTime)
			defer cancel()
			_ = t.bucket.Delete(ctx, claim) // otherwise the original's broker refutes it, if it runs
		}
	}()
	if err := t.ensure(ctx, claim); err != nil {
		return err
	}
	for range ClaimTime / time.Second {
		if !chans.Sleep(ctx, time.Second) {
			return ctx.Err()
		}
		if f, err := t.readFacts(ctx, original); err != nil {
			return err
		} else if !slices.Contains(f.values[claimedFact], by) {
			return fmt.Errorf("the broker of line %s is running, so nothing was changed; stop it, or fence it anyway with --force", original)
		}
	}
	return nil
}

func (ls *Lines) planTakeOver(line, original string) (taken []string, _ error) {
	r := ls.byID[line]
	switch {
	case r.fault != nil:
		return nil, r.fault
	case !r.exists:
		return nil, ls.noLine(line)
	case ls.Owner(line) != line:
		return nil, fmt.Errorf("line %s has been replaced by line %s", line, ls.Owner(line))
	case original == line:
		return nil, errors.New("a line cannot take over itself")
	case original == "":
		for seen := 0; r.EndsParent && ls.byID[r.Parent].exists && seen < len(ls.byID); seen++ {
			r = ls.byID[r.Parent]
		}
		if original = r.Parent; original == "" {
			return nil, fmt.Errorf("line %s is no copy of another; name the line to take over with --original", line)
		}
	case !ls.byID[original].exists && !slices.Contains(ls.withFragments, original):
		return nil, ls.noLine(original)
	}
	for wanted := []string{original}; len(wanted) > 0; wanted = wanted[1:] {
		owner := ls.lastHeir(wanted[0])
		if owner == line || slices.Contains(taken, owner) {
			continue
		}
		taken = append(taken, owner)
		for _, id := range ls.ids {
			if slices.ContainsFunc(ls.byID[id].claimants, func(by string) bool { return ls.lastHeir(by) == owner }) {
				wanted = append(wanted, id)
			}
		}
	}
	return taken, nil
}

func (ls *Lines) noLine(id string) error {
	return fmt.Errorf("%s has no line %q; 'millrace restore --list' shows the lines", ls.target, id)
}
