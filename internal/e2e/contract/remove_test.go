package contract

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

func TestRemove(t *testing.T) {
	brokertest.NeedsProcess(t)
	t.Run("node", func(t *testing.T) {
		t.Parallel()
		node := brokertest.StartSite(t, nil, append([]string{shortHistory, "--mqtt", "127.0.0.1:0", "--stream", "127.0.0.1:0"}, scaledDown...)...)
		s := &site{broker: node.Millrace, api: "http://guest:guest@" + node.HTTP}
		playRemovals(t, s, func() {}, func() {
			other := s.newCell(t)
			brokertest.Eventually(t, "a compaction", func() bool {
				other.passThrough(volume{32, 32 << 10}, "work")
				compacted, _ := filepath.Glob(filepath.Join(s.broker.Dir, "log", "00000000000000000001-*.old")) // the pattern is valid
				return len(compacted) > 0
			})
			node.Kill()
			node.Start(t)
			s.broker = node.Millrace
		})
	})
	t.Run("cluster", func(t *testing.T) {
		t.Parallel()
		s := startCluster(t, "--mqtt", "127.0.0.1:0")
		c := s.newCell(t)
		playRemovals(t, s, func() {
			for group := range s.shards + 1 {
				c.must(fmt.Sprintf(`POST /api/cluster/transfer {"group":%d}`, group))
			}
			brokertest.Eventually(t, "the new leaders", func() bool { return c.stage(api.PlanPrefix, "DELETE /api/vhosts/$vhost", "").Plan != nil })
		}, func() {})
	})
}

// play is a row that is being played.
type play struct {
	*removal
	c, twin      *cell // the twin has the same names in another virtual host
	before       holdings
	plan, result *api.Plan
}

// playRemovals plays each column for all rows. beforeApply comes between the plans and their applies, and beforeUndo after those.
func playRemovals(t *testing.T, s *site, beforeApply, beforeUndo func()) {
	s.newCell(t).must(`PUT /api/users/stranger {"password":"secret","tags":"management"}`)
	var plays []*play
	for _, r := range removals() {
		if !r.ofConnection || s.shards == 0 {
			plays = append(plays, &play{removal: &r})
		}
	}
	owner := t
	column := func(name string, check func(*testing.T, *play)) {
		for i, p := range plays {
			passed := p == nil || t.Run(name+"/"+p.name, func(t *testing.T) {
				if p.c == nil {
					p.c, p.twin = s.newCell(owner), s.newCell(owner)
				}
				p.c.t, p.twin.t = t, t
				check(t, p)
			})
			if !passed {
				plays[i] = nil // the later columns build on this one
			}
		}
	}
	column("plan", wantPlanWithoutEffect)
	column("grown", wantNoMoreThanPlanned)
	column("no permission", wantStrangerRefused)
	beforeApply()
	column("apply", wantPlannedEffect)
	beforeUndo()
	column("undo", wantOneEntryAndItsUndo)
	column("command", func(t *testing.T, p *play) { wantCommandAlike(t, s, p) })
}

func wantPlanWithoutEffect(t *testing.T, p *play) {
	p.c.prepare(p.removal)
	p.before = p.c.holdings()
	line := p.c.stage(api.PlanPrefix, p.action, "")
	if p.plan = line.Plan; p.plan == nil || len(p.plan.Steps) == 0 || p.plan.Title == "" || countOf(p.plan) != p.count() {
		t.Fatalf("want a plan for %d messages: %s", p.count(), asJSON(line))
	}
	if slices.ContainsFunc(p.plan.VHosts, func(name string) bool { return name != p.c.vhost }) || p.feed != nil && len(p.plan.VHosts) == 0 {
		t.Errorf("the plan is for the virtual hosts %q", p.plan.VHosts)
	}
	p.c.wantHoldings("the plan", p.before)
}

// wantNoMoreThanPlanned leaves the twin filled, with whatever its own apply has left.
func wantNoMoreThanPlanned(t *testing.T, p *play) {
	c := p.twin
	c.prepare(p.removal)
	if line := c.stage(api.ApplyPrefix, p.action, p.plan.Token); line.Result != nil {
		t.Fatalf("the token of another virtual host has worked: %s", asJSON(line))
	}
	if p.feed == nil && p.change == nil {
		return
	}
	token := c.stage(api.PlanPrefix, p.action, "").Plan.Token
	if p.feed != nil {
		p.feed(c, 1)
	}
	for _, line := range p.change {
		c.must(line)
	}
	grown := c.holdings()
	switch line := c.stage(api.ApplyPrefix, p.action, token); {
	case line.Error == api.PlanChanged && line.Plan != nil:
		c.wantHoldings("a refused apply", grown)
	case line.Result != nil && p.feed != nil && countOf(line.Result) == removed: // it has stopped at the plan's record
		c.awaitEffect(grown, removed)
	default:
		t.Errorf("want a new plan, or the planned effect: %s", asJSON(line))
	}
	p.c.wantHoldings("the apply in another virtual host", p.before)
}

func wantStrangerRefused(t *testing.T, p *play) {
	for _, ask := range [][2]string{{api.PlanPrefix, ""}, {api.ApplyPrefix, p.plan.Token}, {api.ApplyPrefix, api.AnyPlan}} {
		if line, status := p.c.stageAs("stranger:secret", ask[0], p.action, ask[1]); status != http.StatusUnauthorized && status != http.StatusNotFound || line.Plan != nil {
			t.Errorf("%s: %d %s", ask[0], status, asJSON(line))
		}
	}
	p.c.wantHoldings("a refused apply", p.before)
}

func wantPlannedEffect(t *testing.T, p *play) {
	elsewhere := p.twin.holdings()
	line := p.c.stage(api.ApplyPrefix, p.action, p.plan.Token)
	if p.result = line.Result; p.result == nil || line.Error != "" || p.result.Incomplete {
		t.Fatalf("result: %s", asJSON(line))
	}
	if planned, done := stepsOf(p.plan), stepsOf(p.result); !slices.Equal(planned, done) {
		t.Errorf("the plan has %q, and the result %q", planned, done)
	}
	p.c.awaitEffect(p.before, p.count())
	after := p.c.holdings()
	p.c.stage(api.ApplyPrefix, p.action, p.plan.Token)
	p.c.wantHoldings("a repeat", after)
	p.twin.wantHoldings("the apply in another virtual host", elsewhere)
}

func wantOneEntryAndItsUndo(t *testing.T, p *play) {
	entries := p.c.entriesWith(p.result.Steps[0].Text)
	if len(entries) != 1 {
		t.Fatalf("want one audit entry with the result %q: %s", p.result.Steps[0].Text, asJSON(entries))
	}
	undo := entries[0].Undo
	if p.final {
		if undo != nil || p.plan.Undo.Reach == api.FullUndo {
			t.Errorf("the row says that there is no undo: %s %s", asJSON(p.plan.Undo), asJSON(undo))
		}
		return
	}
	if p.plan.Undo.Reach != map[bool]api.Reach{false: api.FullUndo, true: api.PartialUndo}[p.partial] || undo == nil || p.result.Undo.Action == nil {
		t.Fatalf("want an undo: the plan has %s, the result %s, and the audit trail has %s", asJSON(p.plan.Undo), asJSON(p.result.Undo), asJSON(entries))
	}
	action := fmt.Sprintf("%s %s %s", undo.Method, undo.Path, undo.Body)
	line := p.c.stage(api.PlanPrefix, action, "")
	if line.Plan != nil {
		line = p.c.stage(api.ApplyPrefix, action, line.Plan.Token)
	}
	if line.Result == nil || line.Result.Incomplete {
		t.Fatalf("undo: %s", asJSON(line))
	}
	for _, line := range p.then {
		p.c.must(line)
	}
	if got, want := p.c.holdings(), p.before; got.total() != want.total() || !p.partial && got.settings["definitions/$vhost"] != want.settings["definitions/$vhost"] {
		t.Errorf("the action and its undo have changed %s", want.changesTo(got))
	}
}

// entriesWith returns the audit entries about the cell whose result has a text.
func (c *cell) entriesWith(result string) (found []api.AuditChange) {
	for _, filter := range []string{"vhost", "name"} { // a user or the virtual host itself is in no virtual host
		for group := range c.site.shards + 1 {
			var trail api.Audit
			c.Must(json.Unmarshal([]byte(c.must(fmt.Sprintf("GET /api/audit?group=%d&%s=$vhost", group, filter))), &trail))
			found = append(found, slices.DeleteFunc(trail.Changes, func(e api.AuditChange) bool { return !strings.Contains(e.Result, result) })...)
		}
		if len(found) > 0 {
			break
		}
	}
	return found
}

func wantCommandAlike(t *testing.T, s *site, p *play) {
	if p.command == "" {
		return
	}
	c := s.newCell(t)
	c.prepare(p.removal)
	before, plan := c.holdings(), c.stage(api.PlanPrefix, p.action, "").Plan
	out := c.must(p.command + " --dry-run")
	for _, step := range plan.Steps {
		if !strings.Contains(out, cmp.Or(p.says, step.Text)) {
			t.Errorf("the dry run lacks %q: %s", step.Text, out)
		}
	}
	line := p.command
	if p.asks {
		_, _ = c.do(line) // it fails, or is a dry run
		line += " --yes"
	}
	c.wantHoldings("the command without consent", before)
	c.must(line)
	c.awaitEffect(before, p.count())
}

func (r *removal) count() int {
	if r.feed == nil {
		return r.messages
	}
	return removed
}

func countOf(p *api.Plan) int { return p.Totals.Lost + p.Totals.Sent }

// stepsOf describes the steps without their tense.
func stepsOf(p *api.Plan) (all []string) {
	for _, s := range p.Steps {
		all = append(all, fmt.Sprintln(s.Kind, s.Subject, s.Verb, s.VHost, s.Object, s.Messages))
	}
	slices.Sort(all)
	return all
}

func asJSON(v any) []byte {
	text, _ := json.Marshal(v) // it has been decoded from JSON
	return text
}
