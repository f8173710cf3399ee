// Package plan decides whether an action still does no more than its plan has shown. It does no I/O, reads no clock and has no goroutines.
//
// An action describes itself in a [Plan], once as a dry run and once as it acts. The client gets the dry run with its [Terms] in a token.
// Before it acts, package admin plans again and compares:
//
//	terms := first.Terms()
//	…
//	if why := terms.Exceeded(second, false); why != "" {
//		// refuse, and show second
//	}
//
// The broker stores nothing about a plan, so a token outlives a change of the leader.
package plan
