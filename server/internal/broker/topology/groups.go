package topology

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/rules/definitions"
)

// Groups connects a broker to the other raft groups of its cluster. Group 0 is the directory: it decides all changes of access, and the
// other groups copy them. Most methods may wait for other nodes, and are called without a lock.
type Groups interface {
	// Own returns the number of the broker's group. It does not wait.
	Own() int
	// Cluster returns the id of group 0 if there are several groups, and otherwise "". It does not wait.
	Cluster() string
	// Count returns the number of groups that can take a new virtual host.
	Count() int
	// Forward has group 0 call [Registry.ChangeAccessBy].
	Forward(access.Author, []access.Change) error
	// Spread returns when the groups that have a leader hold the directory as of a safe record of group 0.
	Spread(*access.State, segment.LSN) error
	// Define has another group call [Registry.DefinePart].
	Define(group int, part *definitions.Part) (definitions.Outcome, error)
	// CountQueue has another group call [Host.InfoOf].
	CountQueue(group int, vhost, queue string) (QueueInfo, error)
}

// isDirectory reports whether this broker decides changes of access.
func (r *Registry) isDirectory() bool { return r.cfg.Groups == nil || r.cfg.Groups.Own() == 0 }

// clusterID returns [Groups.Cluster].
func (r *Registry) clusterID() string {
	if r.cfg.Groups == nil {
		return ""
	}
	return r.cfg.Groups.Cluster()
}

// countGroups returns the number of groups. It waits for groups that are being formed only if a change puts a virtual host.
func (r *Registry) countGroups(changes []access.Change) int {
	placed := func(c access.Change) bool {
		put, ok := c.(access.PutVHost)
		return ok && put.VHost.Group != 0 || isSharded(c)
	}
	if r.cfg.Groups == nil || !slices.ContainsFunc(changes, placed) {
		return 1
	}
	return r.cfg.Groups.Count()
}

// chooseGroup returns the group for a new virtual host, given the existing ones.
func chooseGroup(v *access.VHost, hosts map[string]access.VHost, groups int) (int, error) {
	if v.Group == access.AnyGroup {
		counts := hostsByGroup(hosts, groups)
		// Group 0 loses a tie, because every node stores it.
		return slices.Index(counts[1:], slices.Min(counts)) + 1, nil
	}
	if v.Group < 0 || v.Group >= groups {
		return 0, refusal.Errorf(refusal.Precondition, "there is no group %d; the highest is %d (see --cluster-groups)", v.Group, groups-1)
	}
	return v.Group, nil
}

// chooseShards returns the emptiest groups for a new sharded host. Group 0 gets no shard, because every node stores it.
func chooseShards(v *access.VHost, hosts map[string]access.VHost, groups int) (chosen []int, _ error) {
	if n := len(v.Shards); n >= groups {
		return nil, refusal.Errorf(refusal.Precondition, "%d shards need a cluster with --cluster-groups %d or more: one group for each, and group 0", n, n+1)
	}
	if v.Name == router.EventVHost {
		return nil, refusal.Errorf(refusal.Precondition, "virtual host '%s' has the broker's events, and cannot be sharded", v.Name)
	}
	for group := 1; group < groups; group++ {
		chosen = append(chosen, group)
	}
	counts := hostsByGroup(hosts, groups)
	slices.SortStableFunc(chosen, func(a, b int) int { return cmp.Compare(counts[a], counts[b]) })
	return chosen[:len(v.Shards)], nil
}

func hostsByGroup(hosts map[string]access.VHost, groups int) []int {
	counts := make([]int, groups)
	for _, h := range hosts {
		for _, group := range h.Groups() {
			if group < groups { // a restored cluster may still be forming its groups
				counts[group]++
			}
		}
	}
	return counts
}

func isSharded(c access.Change) bool {
	put, ok := c.(access.PutVHost)
	return ok && put.VHost.Shards != nil
}

// SafeAccess returns the users, permissions and virtual hosts once they are safe, and a record after which they were so.
func (r *Registry) SafeAccess() (*access.State, segment.LSN, error) {
	r.write.Lock()
	s, lsn := r.Access(), r.cfg.Log().Last()
	r.write.Unlock()
	return s, lsn, r.cfg.Term.AwaitSafe(lsn)
}

// ReclaimHosts has group 0 list another group's virtual hosts again, with their ids: see [access.State.LostIn]. It waits neither for the
// sync nor for the other groups, because that group copies nothing meanwhile.
func (r *Registry) ReclaimHosts(lost []access.VHost) error {
	r.write.Lock()
	defer r.write.Unlock()
	before := r.Access()
	var changes []access.Change
	var names []string
	for _, v := range lost {
		if before.HasHost(v) {
			continue
		}
		for other := range before.VHosts() {
			if other.Name == v.Name || other.ID == v.ID && slices.ContainsFunc(v.Groups(), func(g int) bool { return slices.Contains(other.Groups(), g) }) {
				return fmt.Errorf("virtual host %q of group %d conflicts with %q in the recovered directory; "+
					"delete the latter with 'millrace vhost delete', and the former returns with its messages", v.Name, v.Group, other.Name)
			}
		}
		v.Remote, v.Shard = true, 0
		changes, names = append(changes, access.PutVHost{VHost: v}), append(names, v.Name)
	}
	after, err := before.ValidWith(changes...)
	if err != nil || len(changes) == 0 {
		return err
	}
	if _, err := r.logAccessLocked(access.Author{}, changes, after); err != nil {
		return err
	}
	r.cfg.Logger.Warn("virtual hosts that the recovered directory lacked were added again; set their permissions", "vhosts", names)
	return nil
}

// CopyDirectory makes this group's users, permissions and virtual hosts those of the directory, in one batch, and returns when that is
// safe. It copies nothing if the group has that revision or a later one. Calls must not overlap.
//
// Shards drop their old super streams before the copy, and add the new ones after it. So the next leader's first call finishes either step.
func (r *Registry) CopyDirectory(directory *access.State) error {
	before := r.Access()
	if before.Revision().Covers(directory.Revision()) {
		return r.followShared(0)
	}
	changes := access.Diff(before, directory.In(r.cfg.Groups.Own()))
	after, err := before.With(changes...)
	if err == nil {
		err = r.dropShared(before, after)
	}
	if err != nil {
		return err
	}
	r.flushBeforeDeletion(changes)
	r.write.Lock()
	lsn, err := r.logAccessLocked(access.Author{}, changes, after)
	r.write.Unlock()
	if err != nil {
		return err
	}
	r.cfg.AccessChanged(before, after)
	return r.followShared(lsn)
}
