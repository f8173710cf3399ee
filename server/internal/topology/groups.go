package topology

import (
	"slices"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/definitions"
	"github.com/millrace-mq/millrace/server/internal/refusal"
)

// Groups connects a broker to the other raft groups of its cluster. Group 0 is the directory: it decides all changes of access, and the
// other groups copy them. The methods may wait for other nodes, so they are called without a lock.
type Groups interface {
	// Own returns the number of the broker's group. It does not wait.
	Own() int
	// Count returns the number of groups that can take a new virtual host.
	Count() int
	// Forward has group 0 call [Registry.ChangeAccessBy].
	Forward(access.Author, []access.Change) error
	// Spread returns when the groups that have a leader hold the directory as of a safe record of group 0.
	Spread(*access.State, segment.LSN) error
	// Define has another group call [Registry.DefinePart].
	Define(group int, part *definitions.Part) (definitions.Outcome, error)
}

// isDirectory reports whether this broker decides changes of access.
func (r *Registry) isDirectory() bool { return r.cfg.Groups == nil || r.cfg.Groups.Own() == 0 }

// countGroups returns the number of groups. It waits for groups that are being formed only if a change puts a virtual host.
func (r *Registry) countGroups(changes []access.Change) int {
	placed := func(c access.Change) bool { put, ok := c.(access.PutVHost); return ok && put.VHost.Group != 0 }
	if r.cfg.Groups == nil || !slices.ContainsFunc(changes, placed) {
		return 1
	}
	return r.cfg.Groups.Count()
}

// chooseGroup returns the group for a new virtual host, given the existing ones.
func chooseGroup(v *access.VHost, hosts map[string]access.VHost, groups int) (int, error) {
	if v.Group == access.AnyGroup {
		counts := make([]int, groups)
		for _, h := range hosts {
			if h.Group < groups { // a restored cluster may still be forming its groups
				counts[h.Group]++
			}
		}
		return slices.Index(counts, slices.Min(counts)), nil
	}
	if v.Group < 0 || v.Group >= groups {
		return 0, refusal.Errorf(refusal.Precondition, "there is no group %d; the highest is %d (see --cluster-groups)", v.Group, groups-1)
	}
	return v.Group, nil
}

// SafeAccess returns the users, permissions and virtual hosts once they are safe, and a record after which they were so.
func (r *Registry) SafeAccess() (*access.State, segment.LSN, error) {
	r.write.Lock()
	s, lsn := r.Access(), r.cfg.Log().Last()
	r.write.Unlock()
	return s, lsn, r.cfg.Term.AwaitSafe(lsn)
}

// CopyDirectory makes this group's users, permissions and virtual hosts those of the directory, in one batch, and returns when that is
// safe. It does nothing if the group has that revision or a later one. Calls must not overlap.
func (r *Registry) CopyDirectory(directory *access.State) error {
	before := r.Access()
	if before.Revision().Covers(directory.Revision()) {
		return nil
	}
	changes := access.Diff(before, directory.In(r.cfg.Groups.Own()))
	after, err := before.With(changes...)
	if err != nil {
		return err
	}
	r.write.Lock()
	lsn, err := r.logAccessLocked(access.Author{}, changes, after)
	r.write.Unlock()
	if err != nil {
		return err
	}
	r.cfg.AccessChanged(before, after)
	return r.settle(true, lsn)
}
