package xa_test

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/server/internal/rules/xa"
)

var (
	statuses = map[xa.Status]string{xa.OK: "ok", xa.RolledBack: "rbrollback", xa.Expired: "rbtimeout", xa.HeuristicCommit: "heurcom", xa.HeuristicRollback: "heurrb"}
	actions  = map[xa.Action]string{
		xa.Undo: "undo", xa.WriteOnePhase: "write-one-phase", xa.WritePrepare: "write-prepare", xa.WriteCommit: "write-commit",
		xa.WriteRollback: "write-rollback", xa.WriteForget: "write-forget",
	}
	mistakes = map[xa.Mistake]string{
		xa.Invalid: "invalid", xa.Duplicate: "duplicate", xa.WrongState: "wrong-state", xa.NotFound: "not-found", xa.TimeoutTooLong: "too-long",
	}
)

// player plays commands on one branch. A command with the word "other" comes from a second session.
type player struct {
	branch xa.Branch
	links  map[bool]xa.Link
	now    int64
}

func (p *player) play(command string) string {
	words := strings.Fields(command)
	has := func(word string) bool { return slices.Contains(words[1:], word) }
	number, _ := strconv.Atoi(words[len(words)-1])
	b, link := p.branch, p.links[has("other")]
	var step xa.Step
	var err error
	switch words[0] {
	case "start":
		step, err = b.Start(link, has("join"), has("resume"), p.now)
	case "end":
		step, err = b.End(link, has("fail"), has("suspend"))
	case "lose":
		step = b.Lose()
	case "abort":
		step = b.Abort()
	case "prepare":
		step, err = b.Prepare()
	case "commit":
		step, err = b.Commit(has("one-phase"))
	case "rollback":
		step, err = b.Rollback()
	case "forget":
		step, err = b.Forget()
	case "set-timeout":
		step, err = b.SetTimeout(uint32(number), p.now)
	case "get-timeout":
		var seconds uint32
		if seconds, err = b.Timeout(); err == nil {
			return fmt.Sprint(seconds)
		}
	case "wait":
		p.now += 1000 * int64(number)
		step = b.Tick(p.now)
	case "operator":
		step.Next.State = map[bool]xa.State{true: xa.CommittedByOperator, false: xa.RolledBackByOperator}[has("commits")]
	default:
		return "no such command"
	}
	if mistake, ok := errors.AsType[*xa.Error](err); ok {
		return mistakes[mistake.Mistake]
	}
	if has("refused") {
		step = b.Refused(step.Action)
	}
	if p.branch = step.Next; slices.Contains([]string{"start", "end", "lose"}, words[0]) {
		p.links[has("other")] = step.Link
	}
	return strings.TrimSpace(statuses[step.Status] + " " + actions[step.Action])
}

// Each script is a list of commands with their results. A command without a result must answer ok, and ask for no action.
func TestStatesAndMistakes(t *testing.T) {
	const (
		prepared = "start; end; prepare: ok write-prepare; "
		gone     = "; get-timeout: not-found; start"
	)
	for name, script := range map[string]string{
		"two phases":           prepared + "commit: ok write-commit" + gone,
		"one phase":            "start; end; commit one-phase: ok write-one-phase" + gone,
		"rollback":             "start; end; rollback: ok undo" + gone,
		"rollback of prepared": prepared + "rollback: ok write-rollback" + gone,
		"join":                 "start; start other join; end; prepare: wrong-state; end other; start join; end; prepare: ok write-prepare",
		"suspend and resume":   "start; end suspend; prepare: wrong-state; rollback: wrong-state; start resume; end; prepare: ok write-prepare",
		"end while suspended":  "start; end suspend; end suspend: wrong-state; start join: wrong-state; end; prepare: ok write-prepare",

		"fail":                     "start; end fail: rbrollback; prepare: rbrollback; prepare: rbrollback; rollback: ok undo" + gone,
		"commit after a failure":   "start; end fail: rbrollback; commit: rbrollback undo" + gone,
		"lost session":             "start; start other join; lose other: rbrollback; end: rbrollback; commit one-phase: rbrollback undo" + gone,
		"join after a failure":     "start; end fail: rbrollback; start other join: rbrollback; end other: wrong-state; rollback: ok undo",
		"resume after a failure":   "start; end suspend; start other join; end other fail: rbrollback; start resume: rbrollback; rollback: ok undo",
		"abort":                    "start; abort: rbrollback undo; rollback: wrong-state; end: rbrollback; rollback: ok undo" + gone,
		"refused prepare":          "start; end; prepare refused: rbrollback undo; prepare: rbrollback; rollback: ok undo" + gone,
		"refused one-phase commit": "start; end; commit one-phase refused: rbrollback undo" + gone,

		"default timeout":          "start; get-timeout: 60; wait 59; wait 1: ok undo; end: rbtimeout undo; rollback: rbtimeout undo" + gone,
		"timeout counts from set":  "start; end; wait 50; set-timeout 20; get-timeout: 20; wait 19; wait 1: ok undo; prepare: rbtimeout undo" + gone,
		"timeout 0 is the default": "start; set-timeout 3600; set-timeout 0; get-timeout: 60; set-timeout 3601: too-long",
		"timeout after a failure":  "start; lose: rbrollback; wait 60: ok undo; set-timeout 5; commit one-phase: rbtimeout undo" + gone,
		"timeout while suspended":  "start; end suspend; wait 60: ok undo; start resume: rbtimeout undo; rollback: rbtimeout undo",
		"abandoned xid":            "start; end; wait 60: ok undo; wait 599; start: duplicate; wait 1" + gone,
		"xid with a session":       "start; wait 60: ok undo; wait 9999; end: rbtimeout undo; wait 0" + gone,
		"prepared never times out": prepared + "set-timeout 1; get-timeout: 0; wait 999999; commit: ok write-commit",

		"heuristic commit":   prepared + "operator commits; rollback: heurcom; commit: heurcom; start: duplicate; forget: ok write-forget" + gone,
		"heuristic rollback": prepared + "operator; commit: heurrb; rollback: heurrb; prepare: wrong-state; forget: ok write-forget" + gone,

		"contradictory flags": "start join resume: invalid; start; end fail suspend: invalid; end",
		"bad resume":          "start resume: invalid; start; end suspend; start other resume: invalid",
		"known xid":           "start; start other: duplicate; end; start: duplicate; prepare: ok write-prepare; start: duplicate; start join: wrong-state",
		"end without start":   "end: wrong-state; start; end other: wrong-state; end; end: wrong-state",
		"not ended":           "start; prepare: wrong-state; commit one-phase: wrong-state; rollback: wrong-state; forget: wrong-state",
		"wrong phase":         "start; end; commit: wrong-state; prepare: ok write-prepare; commit one-phase: wrong-state; prepare: wrong-state; forget: wrong-state",
		"unknown xid":         "prepare: not-found; commit: not-found; rollback: not-found; forget: not-found; set-timeout 1: not-found; start join: not-found",
	} {
		p := player{links: map[bool]xa.Link{}, now: 1}
		for i, line := range strings.Split(script, "; ") {
			command, want, stated := strings.Cut(line, ": ")
			if !stated {
				want = "ok"
			}
			if got := p.play(command); got != want {
				t.Errorf("%s: command %d, %s: got %s, want %s", name, i+1, command, got, want)
				break
			}
		}
	}
}
