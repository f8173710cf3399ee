package plan_test

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/server/internal/admin/plan"
)

func loss(id, messages int) api.Step {
	return api.Step{Kind: api.Loses, Subject: "queue", Verb: "deleted", VHost: "/", Object: "q", ID: fmt.Sprint(id), Messages: messages}
}

func planOf(undo api.Reach, steps ...api.Step) *plan.Plan {
	p := &plan.Plan{DryRun: true}
	p.Add(steps...)
	p.LimitUndo(undo, "")
	return p
}

func TestTermsAllowNoMoreThanThePlan(t *testing.T) {
	elsewhere, skip := loss(1, 5), api.Step{Kind: api.Skips, Messages: 9}
	elsewhere.VHost = "other"
	terms := planOf(api.FullUndo, loss(1, 5), loss(2, 5)).Terms()
	for name, c := range map[string]struct {
		now                  *plan.Plan
		holds, holdsIfGrowth bool
	}{
		"the same":                  {planOf(api.FullUndo, loss(2, 5), loss(1, 5)), true, true},
		"fewer messages":            {planOf(api.FullUndo, loss(1, 4), loss(2, 0)), true, true},
		"fewer objects":             {planOf(api.FullUndo, loss(2, 5)), true, true},
		"nothing":                   {planOf(""), true, true},
		"a further skip":            {planOf(api.FullUndo, loss(1, 5), skip), true, true},
		"more messages":             {planOf(api.FullUndo, loss(1, 6), loss(2, 5)), false, true},
		"the same total":            {planOf(api.FullUndo, loss(1, 6), loss(2, 4)), false, true},
		"a reused name":             {planOf(api.FullUndo, loss(3, 0)), false, false},
		"another virtual host":      {planOf(api.FullUndo, elsewhere), false, false},
		"an undo that became worse": {planOf(api.PartialUndo, loss(1, 5)), false, false},
	} {
		if why := terms.Exceeded(c.now, false); (why == "") != c.holds {
			t.Errorf("%s: %q", name, why)
		}
		if why := terms.Exceeded(c.now, true); (why == "") != c.holdsIfGrowth {
			t.Errorf("%s, if growth is allowed: %q", name, why)
		}
	}
}

func TestTermsOfAnySizeAreSmallAndNoticeGrowth(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var steps []api.Step
		for i := range rapid.IntRange(1, 300).Draw(t, "steps") {
			steps = append(steps, loss(i, rapid.IntRange(0, 1<<40).Draw(t, "messages")))
		}
		terms := planOf(api.FullUndo, steps...).Terms()
		if text, _ := json.Marshal(terms); len(text) > 2500 {
			t.Fatalf("the terms take %d bytes", len(text))
		}
		now := rapid.Permutation(steps).Draw(t, "order")
		if why := terms.Exceeded(planOf(api.FullUndo, now...), false); why != "" {
			t.Fatalf("the same plan: %s", why)
		}
		if terms.Exceeded(planOf(api.FullUndo, append(slices.Clone(now), loss(-1, 0))...), true) == "" {
			t.Fatal("a further object is within the terms")
		}
		now[0].Messages++
		if terms.Exceeded(planOf(api.FullUndo, now...), false) == "" {
			t.Fatal("a further message is within the terms")
		}
	})
}

func TestConsentIsForSideEffectsAndFinalLosses(t *testing.T) {
	side := loss(1, 0)
	side.SideEffect = true
	harmless := loss(1, 5)
	harmless.SideEffect, harmless.Harmless = true, true
	for name, c := range map[string]struct {
		plan *plan.Plan
		asks bool
	}{
		"messages with an undo":        {planOf(api.FullUndo, loss(1, 5)), false},
		"a named setting":              {planOf(api.NoUndo, loss(1, 0)), false},
		"a side effect":                {planOf(api.FullUndo, side), true},
		"a harmless side effect":       {planOf(api.NoUndo, harmless), false},
		"messages with half an undo":   {planOf(api.PartialUndo, loss(1, 5)), true},
		"messages with no stated undo": {planOf("", loss(1, 5)), true},
	} {
		if c.plan.Shown().NeedsConsent != c.asks {
			t.Errorf("%s: want %t", name, c.asks)
		}
	}
}

func TestALongPlanShowsItsSideEffectsAndCountsAll(t *testing.T) {
	p := planOf(api.FullUndo)
	for i := range 2 * plan.MaxSteps {
		p.Add(loss(i, 1))
	}
	p.Add(api.Step{Kind: api.Loses, Subject: "3 messages", Verb: "dropped", Detail: "at once", Messages: 3, SideEffect: true})
	shown := p.Shown()
	if len(shown.Steps) != plan.MaxSteps || shown.Unlisted != plan.MaxSteps+1 || shown.Totals.Lost != 2*plan.MaxSteps+3 {
		t.Errorf("%d steps, %d unlisted, %+v", len(shown.Steps), shown.Unlisted, shown.Totals)
	}
	if text := shown.Steps[0].Text; text != "3 messages would be dropped at once" {
		t.Errorf("the first step is %q", text)
	}
	if p.DryRun = false; strings.Contains(p.Shown().Steps[0].Text, "would") {
		t.Errorf("the result says %q", p.Shown().Steps[0].Text)
	}
}
