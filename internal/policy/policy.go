package policy

import (
	"fmt"
	"strings"

	"github.com/millrace-mq/millrace/internal/pattern"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/router"
)

// ApplyTo selects the objects that a policy applies to. The empty string means ApplyToAll (POL-02).
type ApplyTo string

// The values of ApplyTo.
const (
	ApplyToAll           ApplyTo = "all"
	ApplyToQueues        ApplyTo = "queues"
	ApplyToExchanges     ApplyTo = "exchanges"
	ApplyToClassicQueues ApplyTo = "classic_queues"
	ApplyToQuorumQueues  ApplyTo = "quorum_queues"
	ApplyToStreams       ApplyTo = "streams"
)

func (a ApplyTo) valid() bool {
	return a.exchanges() || a.queues(Classic) || a.queues(Quorum) || a.queues(Stream)
}

func (a ApplyTo) exchanges() bool { return a == "" || a == ApplyToAll || a == ApplyToExchanges }

func (a ApplyTo) queues(t Type) bool {
	switch a {
	case "", ApplyToAll, ApplyToQueues:
		return true
	case ApplyToClassicQueues:
		return t == Classic
	case ApplyToQuorumQueues:
		return t == Quorum
	case ApplyToStreams:
		return t == Stream
	}
	return false
}

// Policy gives settings to all objects of a virtual host whose names match. Immutable once it is in a Set.
type Policy struct {
	VHost, Name string
	// Pattern is a regular expression that may match anywhere in an object's name. Package pattern defines its syntax.
	Pattern  string
	ApplyTo  ApplyTo
	Priority int64
	// Definition holds the values by key. Whole numbers must be integers, of any width.
	Definition amqp.Table
	// Operator marks an operator policy. These form a separate list, allow fewer keys, and limit the values of other policies.
	Operator bool
	// Author is the encoded access.SavedLogin of the user who set a policy that federates: its links may do no more than that user. It is
	// empty for other policies, for those of administrators, and for definitions that name no owner.
	Author string
	// CoversJMS says that the policy's delivery limit applies to JMS destinations. Earlier versions skipped such a policy for them, so
	// their records lack this field: an upgrade must not begin to drop messages. See [Policy.CoverJMS].
	CoversJMS bool
}

// Invalid is a policy's validation error, worded for the management API.
type Invalid struct{ Faults []string }

func (e *Invalid) Error() string {
	return "Validation failed\n\n" + strings.Join(e.Faults, "\n") + "\n"
}

// Validate returns an *Invalid that lists the policy's errors, or nil. Policies read from the log need not pass, because the rules may have
// changed since they were logged.
func (p Policy) Validate() error {
	var faults []string
	if _, err := pattern.Compile(p.Pattern); err != nil {
		faults = append(faults, "pattern should be regular expression but is invalid: "+router.StringTerm(err.Error()))
	}
	if !p.ApplyTo.valid() {
		faults = append(faults, fmt.Sprintf("apply-to '%s' unrecognised; should be one of: 'queues', 'classic_queues',  "+
			"'quorum_queues', 'streams', 'exchanges', or 'all'", p.ApplyTo))
	}
	if fault := invalidDefinition(p.Definition, p.Operator); fault != "" {
		faults = append(faults, fault)
	}
	if len(faults) > 0 {
		return &Invalid{Faults: faults}
	}
	return nil
}

// Table returns the policy as a field table, for a record of the log. The virtual host is not in it.
func (p Policy) Table() amqp.Table {
	t := amqp.Table{
		"name": p.Name, "pattern": p.Pattern, "apply_to": string(p.ApplyTo), "priority": p.Priority,
		"definition": p.Definition, "operator": p.Operator,
	}
	if p.Author != "" {
		t["author"] = []byte(p.Author)
	}
	if p.CoversJMS {
		t["covers_jms"] = true
	}
	return t
}

// FromTable is the inverse of Table. It ignores unknown fields.
func FromTable(vhost string, t amqp.Table) (Policy, error) {
	f := &schema.Fields{Table: t}
	p := Policy{
		VHost: vhost, Name: f.Text("name"), Pattern: f.Text("pattern"), ApplyTo: ApplyTo(f.Text("apply_to")), Priority: f.Int("priority"),
		Definition: schema.Field[amqp.Table](f, "definition"), Operator: f.Flag("operator"),
		Author: string(schema.Optional[[]byte](f, "author")), CoversJMS: schema.Optional[bool](f, "covers_jms"),
	}
	if f.Err != nil {
		return Policy{}, fmt.Errorf("policy %q: %w", p.Name, f.Err)
	}
	return p, nil
}
