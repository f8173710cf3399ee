package api

import (
	"encoding/json"
	"strings"
)

// The prefixes that replace "/api" in the path of an [Action]. The method, query and body stay the same. A broker that has no plans
// answers 404, whereas it would ignore a parameter and perform the action.
const (
	PlanPrefix  = "/api/plans"       // answers with the plan, and changes nothing
	ApplyPrefix = "/api/plans/apply" // performs the action, and answers with the result
	StopPrefix  = "/api/plans/stop"  // ends a running apply that has the same token, which then answers with its result
)

const (
	// TokenHeader holds an apply to a plan. Without it, an apply is refused if the plan needs consent.
	TokenHeader = "X-Millrace-Plan"
	// AnyPlan in TokenHeader consents to whatever the action does.
	AnyPlan = "any"
	// GrowthHeader, if "true", lets the counts of a plan's steps grow. The apply must still have no other steps.
	GrowthHeader = "X-Millrace-Allow-Growth"
)

// The errors of an apply that has changed nothing. The answer has status 409 and the current plan.
const (
	PlanChanged  = "plan_changed"
	NeedsConsent = "needs_consent"
)

// Action is a request to the API.
type Action struct {
	Method string          `json:"method"`
	Path   string          `json:"path"` // escaped, with its query
	Body   json.RawMessage `json:"body,omitzero"`
}

// PathAt returns the action's path below a prefix such as [PlanPrefix].
func (a *Action) PathAt(prefix string) string { return prefix + strings.TrimPrefix(a.Path, "/api") }

// PlanLine is a line in the answer to a plan or an apply. Only the last line has other fields than Progress.
type PlanLine struct {
	Progress string `json:"progress,omitzero"`
	Plan     *Plan  `json:"plan,omitzero"`
	Result   *Plan  `json:"result,omitzero"`
	Error    string `json:"error,omitzero"` // with a Result, the action has stopped early
	Reason   string `json:"reason,omitzero"`
}

// Plan says what an action would do. As a result, it says what the action has done.
type Plan struct {
	Title   string   `json:"title"` // the action as a command: Purge queue "orders"
	VHosts  []string `json:"vhosts,omitzero"`
	Filters []string `json:"filters,omitzero"` // what the action selects by

	// Of a long plan, Steps has the gravest. Unlisted counts the others, which Totals includes.
	Steps    []Step `json:"steps"`
	Unlisted int    `json:"unlisted,omitzero"`
	Totals   Totals `json:"totals"`

	Samples []Sample `json:"samples,omitzero"`
	Notes   []string `json:"notes,omitzero"` // sentences about consequences and doubts
	Undo    PlanUndo `json:"undo"`
	// Answer is the answer of the action's own route, or of its dry run, if it has one.
	Answer json.RawMessage `json:"answer,omitzero"`

	// Of a plan.
	NeedsConsent bool   `json:"needs_consent,omitzero"` // a loss is a side effect, or messages are lost for good
	Token        string `json:"token,omitzero"`

	// Of a result.
	Incomplete bool    `json:"incomplete,omitzero"` // something that was asked for is not done
	Rest       *Action `json:"rest,omitzero"`       // does that; nil if a repeat of the action does
}

// StepKind classifies a step.
type StepKind string

// The kinds of steps.
const (
	Loses StepKind = "loses" // removes messages, an object, a setting or a right
	Sends StepKind = "sends" // moves, sends or restores messages
	Sets  StepKind = "sets"  // creates or changes an object
	Skips StepKind = "skips" // leaves out a part of what was asked for
)

// Step is what an action does to one object.
type Step struct {
	Kind StepKind `json:"kind"`
	// Subject, Verb and Detail make up Text: "7 messages" [would be] "dropped" `from queue "orders"`. Verb is a past participle.
	Subject string `json:"subject"`
	Verb    string `json:"verb"`
	Detail  string `json:"detail,omitzero"`
	Text    string `json:"text"`

	VHost  string `json:"vhost,omitzero"`
	Object string `json:"object,omitzero"` // its name
	// ID identifies the object, and for a setting its version. Names are reused, so it is not only the name.
	ID         string `json:"id,omitzero"`
	Messages   int    `json:"messages,omitzero"`
	Bytes      int64  `json:"bytes,omitzero"`
	Consumers  int    `json:"consumers,omitzero"`
	SideEffect bool   `json:"side_effect,omitzero"` // the action does not name it
	// Harmless means that a loss needs no consent: it takes no message, or only those that would end with their client anyway.
	Harmless bool `json:"harmless,omitzero"`
}

// Totals counts the messages of all steps, by their kind.
type Totals struct {
	Lost    int `json:"lost"`
	Sent    int `json:"sent"`
	Skipped int `json:"skipped"`
	// ByVerb counts the steps themselves.
	ByVerb map[string]int `json:"steps"`
}

// Sample is one of the messages that an action affects. A plan has only those that the user may read.
type Sample struct {
	Record uint64 `json:"record"`
	Queue  string `json:"queue,omitzero"`
	Key    string `json:"routing_key"`
	Body   string `json:"body"` // its start, as text
}

// Reach says how much of an action an undo reverses.
type Reach string

// The reaches of an undo. An action that takes nothing has the empty one.
const (
	FullUndo    Reach = "full"
	PartialUndo Reach = "partial"
	NoUndo      Reach = "none"
)

// PlanUndo is the undo of an action.
type PlanUndo struct {
	Reach Reach  `json:"reach,omitzero"`
	Text  string `json:"text,omitzero"` // sentences: for how long, and what does not come back
	// A result has the request that undoes it, and the arguments of millrace that do the same.
	Action  *Action  `json:"action,omitzero"`
	Command []string `json:"command,omitzero"`
}
