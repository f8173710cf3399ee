package policy

import (
	"math"

	"github.com/millrace-mq/millrace/internal/pattern"
	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/router"
)

// Limits of a new policy's pattern, in bytes.
const (
	maxPattern         = 16 << 10
	maxCompiledPattern = 4 << 20
)

const policyBytes = 200 // of an entry in a Set

// CheckPatternSize refuses a pattern that is too large to compile. Call it before Validate, which compiles the pattern. Errors are
// *refusal.Error.
func (p Policy) CheckPatternSize() error {
	switch {
	case len(p.Pattern) > maxPattern:
		return refusal.AtLimit(refusal.Precondition, "the pattern of policy '%s' exceeds the maximum length (%d bytes)", p.Name, maxPattern)
	case pattern.Size(p.Pattern, maxCompiledPattern) > maxCompiledPattern:
		return refusal.AtLimit(refusal.Precondition,
			"the pattern of policy '%s' exceeds the maximum compiled size (%d bytes); use fewer repetitions and Unicode classes", p.Name, maxCompiledPattern)
	}
	return nil
}

// Footprint estimates the memory that the policy takes in a Set.
func (p Policy) Footprint() router.Footprint {
	own := router.Footprint{Heap: policyBytes + int64(len(p.Name)) + pattern.Size(p.Pattern, math.MaxInt64), Data: int64(len(p.Name) + len(p.Pattern) + len(p.Author))}
	return own.Plus(router.TableFootprint(p.Definition))
}

// Footprint returns the footprint of a policy in the set, which is zero if the set lacks it.
func (s *Set) Footprint(name string, operator bool) router.Footprint {
	for _, e := range *s.list(operator) {
		if e.Name == name {
			return e.footprint
		}
	}
	return router.Footprint{}
}
