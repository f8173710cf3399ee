package plan

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/segment"
)

const (
	// MaxSteps is how many steps a client gets.
	MaxSteps = 100
	// MaxSamples is how many messages a plan shows.
	MaxSamples = 3
)

// Plan collects what an action does. Its Steps has all steps, without their Text.
type Plan struct {
	api.Plan
	// DryRun means that the action must change nothing.
	DryRun bool
	// UpTo is the log's last record when the plan was first made. An action that selects messages must leave the later ones.
	UpTo segment.LSN
	// Choice lets an action fix what could mean something else later, such as "the latest loss". An apply gets the plan's value back.
	Choice string
	// Checked is the dry run that was just found within its terms, or nil if the action is not held to its counts. An action that can
	// compare with it under its own lock returns [ErrExceeded] if it would now do more.
	Checked *Plan
	// Delegated means that other requests have acted, and have written the audit entries.
	Delegated bool
	// Pending names the queues that are deleted shortly after the action has returned. Its undo brings them back.
	Pending []string
	// Undoes is the record that an undo reverses, for the audit trail.
	Undoes segment.LSN
}

// ErrExceeded means that an action has changed nothing, because it would have done more than its plan.
var ErrExceeded = errors.New("it has just grown")

// Add adds steps.
func (p *Plan) Add(steps ...api.Step) { p.Steps = append(p.Steps, steps...) }

// Notef adds a note, unless the plan has it already.
func (p *Plan) Notef(format string, args ...any) {
	if text := fmt.Sprintf(format, args...); !slices.Contains(p.Notes, text) {
		p.Notes = append(p.Notes, text)
	}
}

// LimitUndo says how far an undo reaches for some of the steps. The plan keeps the worst reach, with its text.
func (p *Plan) LimitUndo(reach api.Reach, text string) {
	if rank(reach) > rank(p.Undo.Reach) {
		p.Undo.Reach, p.Undo.Text = reach, text
	}
}

func rank(r api.Reach) int {
	return slices.Index([]api.Reach{"", api.FullUndo, api.PartialUndo, api.NoUndo}, r)
}

// UndoRecord makes the undo of a record that of the result. It does nothing for record 0.
func (p *Plan) UndoRecord(vhost string, record segment.LSN) {
	if record != 0 {
		p.Undo.Action = api.UndoOf(vhost, uint64(record))
		p.Undo.Command = []string{"undo", fmt.Sprint(record), "--yes"}
	}
}

// SetAnswer keeps the answer of the action's own route.
func (p *Plan) SetAnswer(answer any) (err error) {
	p.Answer, err = json.Marshal(answer)
	return err
}

// Merge adds the plan of one group.
func (p *Plan) Merge(part *api.Plan) {
	p.Add(part.Steps...)
	p.Title, p.Incomplete = cmp.Or(p.Title, part.Title), p.Incomplete || part.Incomplete
	if p.Filters == nil {
		p.Filters = part.Filters
	}
	p.VHosts = append(p.VHosts, part.VHosts...)
	p.Samples = append(p.Samples, part.Samples...)
	p.LimitUndo(part.Undo.Reach, part.Undo.Text)
	if p.Undo.Action == nil {
		p.Undo.Action, p.Undo.Command = part.Undo.Action, part.Undo.Command
	} else if part.Undo.Action != nil {
		p.Notef("Another shard has an undo of its own, in the audit trail.")
	}
	for _, note := range part.Notes {
		p.Notef("%s", note)
	}
}

// needsConsent reports whether a harmful loss is only a side effect, or messages may be lost for good.
func (p *Plan) needsConsent() bool {
	return slices.ContainsFunc(p.Steps, func(s api.Step) bool {
		return s.Kind == api.Loses && !s.Harmless && (s.SideEffect || s.Messages > 0 && p.Undo.Reach != api.FullUndo)
	})
}

// Shown returns the plan for a client, with its totals and the texts of its first steps.
func (p *Plan) Shown() *api.Plan {
	shown := p.Plan
	shown.NeedsConsent, shown.Totals = p.DryRun && p.needsConsent(), api.Totals{ByVerb: map[string]int{}}
	shown.Samples = p.Samples[:min(len(p.Samples), MaxSamples)]
	vhosts := slices.Clone(p.VHosts)
	var byUrgency [4][]api.Step
	for i := range p.Steps {
		s := &p.Steps[i]
		shown.Totals.ByVerb[s.Verb]++
		switch s.Kind {
		case api.Loses:
			shown.Totals.Lost += s.Messages
		case api.Sends:
			shown.Totals.Sent += s.Messages
		case api.Skips:
			shown.Totals.Skipped += s.Messages
		}
		if s.VHost != "" && (len(vhosts) == 0 || vhosts[len(vhosts)-1] != s.VHost) {
			vhosts = append(vhosts, s.VHost)
		}
		if list := &byUrgency[urgency(s, len(p.Steps) > MaxSteps)]; len(*list) < MaxSteps {
			*list = append(*list, *s)
		}
	}
	slices.Sort(vhosts)
	shown.VHosts = slices.Compact(vhosts)
	shown.Steps = append([]api.Step{}, slices.Concat(byUrgency[:]...)...)
	shown.Steps = shown.Steps[:min(len(shown.Steps), MaxSteps)]
	shown.Unlisted = len(p.Steps) - len(shown.Steps)
	for i := range shown.Steps {
		shown.Steps[i].Text = sentence(&shown.Steps[i], p.DryRun)
	}
	return &shown
}

// urgency orders the steps of a plan that is cut, so that it hides the harmless ones. Other plans keep the action's order.
func urgency(s *api.Step, cut bool) int {
	switch {
	case !cut, s.Kind == api.Loses && s.SideEffect && s.Messages > 0:
		return 0
	case s.Kind == api.Loses && (s.SideEffect || s.Messages > 0):
		return 1
	case s.Kind == api.Skips:
		return 2
	}
	return 3
}

func sentence(s *api.Step, dryRun bool) string {
	text := s.Subject
	if dryRun {
		text += " would be"
	}
	text += " " + s.Verb
	if s.Detail != "" && s.Detail[0] != ':' && s.Detail[0] != ',' {
		text += " "
	}
	return text + s.Detail
}
