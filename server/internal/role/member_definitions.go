package role

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"strings"
	"sync"

	"github.com/millrace-mq/millrace/internal/chans"
	"github.com/millrace-mq/millrace/server/internal/cluster/directory"
	"github.com/millrace-mq/millrace/server/internal/group"
	"github.com/millrace-mq/millrace/server/internal/role/relay"
	"github.com/millrace-mq/millrace/server/internal/rules/definitions"
)

// definitionsPath is where a node posts a definitionsChange to the leader.
const definitionsPath = "/cluster/definitions"

// definitionsChange is a node's new version of its definitions file, and the one before, if any.
type definitionsChange struct {
	Next     *fileVersion `json:"next"`
	Previous *fileVersion `json:"previous"`
}

var errNoLeader = errors.New("no leader is available; see 'millrace cluster status'")

// invalidDefinitions reports that the leader rejected a faulty file and changed nothing.
type invalidDefinitions struct{ error }

// defineFirst has the leader apply the initial definitions, however long it takes to find one. As on a single node, faults in the
// file end the server only if the cluster has no data. With several groups, clients wait for one attempt only, so that a group without a
// leader does not stop the others.
func (m *member) defineFirst() {
	admit := sync.OnceFunc(func() { close(m.defined) })
	err := m.node.definitions.applyFirst(m.define)
	for ; errors.Is(err, errNoLeader); err = m.node.definitions.applyFirst(m.define) {
		if m.running.Err() != nil {
			return
		}
		if !chans.Closed(m.defined) && m.directory.Control() != nil && m.groups.Count() > 1 {
			m.node.logger.Warn("definitions not applied yet, because a group has no leader; the other groups serve meanwhile")
			admit()
		}
	}
	if _, invalid := errors.AsType[invalidDefinitions](err); invalid {
		m.fail(err)
		return
	}
	if err != nil {
		m.node.logger.Error(notApplied, "error", err)
	}
	admit()
}

// define applies definitions on the leader of group 0. It retries after a change of leader, since applying them twice is harmless.
func (m *member) define(next, previous *fileVersion) (err error) {
	ctx, cancel := context.WithTimeout(m.running, clientWait)
	defer cancel()
	local := func(t *term) bool {
		return t.use(func() { err = t.defineInCluster(next, previous) }) && err != errNoLeader
	}
	remote := func(to relay.Leader) bool {
		err = m.sendDefinitions(definitionsChange{next, previous}, to)
		return err != errNoLeader
	}
	if !m.reachLeader(ctx, 0, local, remote) {
		return errNoLeader
	}
	return err
}

// defineInCluster calls define, and returns the errors that a member must tell apart: errNoLeader and invalidDefinitions.
func (t *term) defineInCluster(next, previous *fileVersion) error {
	err := t.defineWithBridges(next, previous)
	if _, faulty := errors.AsType[*definitions.Faults](err); faulty {
		return invalidDefinitions{err}
	}
	if errors.Is(err, group.ErrNotLeader) || errors.Is(err, directory.ErrMissingGroup) || errors.Is(err, directory.ErrNotHeld) ||
		err != nil && t.closing() {
		return errNoLeader
	}
	return err
}

// sendDefinitions has another node run defineInCluster.
func (m *member) sendDefinitions(change definitionsChange, to relay.Leader) error {
	body, _ := json.Marshal(change) // strings and bytes
	status, answer, err := m.relay.Post(m.running, to, definitionsPath, body)
	switch refusal := errors.New(strings.TrimSpace(string(answer))); {
	case err != nil:
		return errNoLeader
	case status == http.StatusOK:
		var users []definitions.UserChange
		if json.Unmarshal(answer, &users) == nil {
			definitions.LogUserChanges(m.node.logger, users)
		}
		m.node.logger.Info("definitions applied", "leader", to.Name)
		return nil
	case status == http.StatusUnprocessableEntity:
		return invalidDefinitions{refusal}
	default:
		return refusal
	}
}

// serveDefinitions is the leader's side of sendDefinitions.
func (t *term) serveDefinitions(w http.ResponseWriter, r *http.Request) {
	var change definitionsChange
	err := json.NewDecoder(r.Body).Decode(&change)
	if err == nil {
		err = change.parse()
	}
	var users []definitions.UserChange
	if err == nil {
		change.Next.parsed.Report = func(changes []definitions.UserChange) { users = changes }
		err = t.defineInCluster(change.Next, change.Previous)
	}
	switch _, invalid := errors.AsType[invalidDefinitions](err); {
	case err == nil:
		_ = json.NewEncoder(w).Encode(users) // if the sender has gone, it sends the file again
	case err == errNoLeader:
		relay.Refuse(w)
	case invalid:
		http.Error(w, err.Error(), http.StatusUnprocessableEntity)
	default:
		http.Error(w, err.Error(), http.StatusInternalServerError)
	}
}

func (c definitionsChange) parse() error {
	if c.Next == nil {
		return errors.New("the request has no definitions")
	}
	if err := c.Next.parse(); err != nil || c.Previous == nil {
		return err
	}
	return c.Previous.parse()
}
