package admin

import (
	"errors"
	"fmt"
	"regexp/syntax"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/internal/pattern"
	"github.com/millrace-mq/millrace/server/internal/admin/monitor"
)

// Limits for a filter that needs the backtracking engine: its compiled size, and the time for a whole list.
const (
	maxFilterMemory = 1 << 20
	maxFilterTime   = 5 * time.Second
)

// nameFilter returns the test for the parameter name: a substring, or a regular expression. Both ignore case.
func nameFilter(text string, isExpression bool) (matches func(name string) (bool, error), err error) {
	if !isExpression {
		lower := strings.ToLower(text)
		return func(name string) (bool, error) { return strings.Contains(strings.ToLower(name), lower), nil }, nil
	}
	source := "(?i)" + text
	linear, err := monitor.CompileFilter(source)
	if err == nil {
		return func(name string) (bool, error) { return linear.MatchString(name), nil }, nil
	}
	// RabbitMQ has Perl's syntax, and KEDA's users exclude queues with look-aheads.
	if _, ok := errors.AsType[*syntax.Error](err); ok && pattern.Size(source, maxFilterMemory) <= maxFilterMemory {
		if p, err := pattern.Compile(source); err == nil {
			return timed(p), nil
		}
	}
	return nil, badRequest("name is not a valid regular expression: " + strings.Replace(err.Error(), "`(?i)", "`", 1))
}

// timed fails once the matches have taken too long, so that a list is never silently incomplete.
func timed(p *pattern.Pattern) func(string) (bool, error) {
	deadline := time.Now().Add(maxFilterTime)
	return func(name string) (bool, error) {
		matches, err := p.Test(name)
		if err != nil || time.Now().After(deadline) {
			return false, badRequest(fmt.Sprintf("the regular expression in name timed out at %.100q; use a simpler one", name))
		}
		return matches, nil
	}
}
