package topology

import (
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/millrace-mq/millrace/internal/policy"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/rules/definitions"
	"github.com/millrace-mq/millrace/server/internal/state"
	"github.com/millrace-mq/millrace/wal"
)

// accessWrite serializes the changes of users, permissions and virtual hosts. Its lock comes before all others.
type accessWrite struct {
	sync.Mutex
	batch segment.Batch
}

// encodeLocked returns the batch for some changes. kept has what the deletions among them keep for an undo, by the name of the virtual host.
func (r *Registry) encodeLocked(author access.Author, changes []access.Change, kept map[string]*state.HostDeletion) *segment.Batch {
	w, now := &r.write, r.cfg.Now()
	const small = 64 << 10 // bytes; larger definitions must not use up the log's reserve
	w.batch.Reset()
	for _, c := range changes {
		var vhost uint32
		record := access.EncodeBy(c, author)
		if put, ok := c.(access.PutVHost); ok {
			if !put.VHost.Remote {
				vhost = put.VHost.ID
			}
			if before, exists := r.Access().VHost(put.VHost.Name); exists && author.User != "" && before.ID == put.VHost.ID {
				record[schema.Changed] = before.ChangesTo(&put.VHost)
			}
		} else if c, ok := c.(access.DeleteVHost); ok && kept[c.Name] != nil {
			kept[c.Name].AddTo(record)
		}
		w.batch.Append(segment.KindTopology, 0, vhost, now, record.Raw())
	}
	w.batch.Vital = len(kept) == 0 || w.batch.Len() <= small
	return &w.batch
}

// Deleting is held while virtual hosts are deleted.
func (r *Registry) Deleting() sync.Locker { return &r.write }

// Access returns the present users, permissions and virtual hosts.
func (r *Registry) Access() *access.State { return r.cfg.State.Control.State() }

// ChangeAccess applies all of the changes in order, or none, and returns when they are safe. They apply to open connections at once
// (AUTH-04), and those whose user or virtual host is deleted are closed. A virtual host's backlogs are deleted before it, so a failure may
// leave it without them: see host_deletion.go. Hosts, users and parameters get their ids here, whatever the changes say.
// Errors match access.ErrNoUser or access.ErrNoVHost, or are for operators.
func (r *Registry) ChangeAccess(changes ...access.Change) error {
	return r.ChangeAccessBy(access.Author{}, changes...)
}

// ChangeAccessBy is ChangeAccess with the author of the changes. In a cluster it also waits until the other groups hold them.
func (r *Registry) ChangeAccessBy(author access.Author, changes ...access.Change) error {
	if len(changes) == 0 {
		return nil
	}
	if !r.isDirectory() {
		return r.cfg.Groups.Forward(author, changes)
	}
	r.flushBeforeDeletion(changes)
	groups := r.countGroups(changes)
	var defaults *definitions.Definitions
	err := r.changeDirectory(author, func() (planned []access.Change, err error) {
		if planned, defaults, err = r.withDefaultLimits(slices.Clone(changes)); err != nil {
			return nil, err
		}
		r.planUsers(planned)
		return planned, r.planHosts(planned, groups)
	})
	if err != nil || defaults == nil {
		return err
	}
	return r.setDefaultPolicies(defaults)
}

// flushBeforeDeletion logs the latest acks if a virtual host is about to be deleted, which discards its journal. The history would say that
// those messages were deleted with their queues.
func (r *Registry) flushBeforeDeletion(changes []access.Change) {
	if slices.ContainsFunc(changes, func(c access.Change) bool { return c.Op() == schema.DeleteVHost }) {
		r.cfg.FlushJournal()
	}
}

// changeDirectory makes the changes that plan returns, and gives parameters their ids. plan is called with the write lock held.
func (r *Registry) changeDirectory(author access.Author, plan func() ([]access.Change, error)) error {
	var granted int64 // the time from which new read permissions count, if that needs a wait
	r.write.Lock()
	before := r.Access()
	lsn, err := r.changeAccessLocked(author, func() ([]access.Change, error) {
		changes, err := plan()
		// Messages of the present millisecond may be older than the change, so the permissions begin with the next.
		if next := r.cfg.Now() + 1; before.WithEarlier(changes, next) {
			granted = next
		}
		return changes, err
	})
	after := r.Access()
	r.write.Unlock()
	if err != nil {
		return err
	}
	r.cfg.AccessChanged(before, after)
	// The caller is told that the change is done, which this sync justifies.
	if err := r.settle(true, lsn); err != nil {
		return err
	}
	if r.cfg.Now() < granted { // the permissions must cover whatever the caller publishes next
		time.Sleep(time.Millisecond)
	}
	if r.cfg.Groups == nil {
		return nil
	}
	return r.cfg.Groups.Spread(after, lsn)
}

func (r *Registry) changeAccessLocked(author access.Author, plan func() ([]access.Change, error)) (segment.LSN, error) {
	changes, err := plan()
	if err != nil {
		return 0, err
	}
	r.planParameters(changes)
	next, err := r.Access().ValidWith(changes...)
	if err != nil {
		return 0, err
	}
	return r.logAccessLocked(author, changes, next)
}

// logAccessLocked logs and applies changes that have their ids. next is the state after them.
func (r *Registry) logAccessLocked(author access.Author, changes []access.Change, next *access.State) (lsn segment.LSN, err error) {
	before, deleted := r.Access(), r.deletedHosts(changes)
	for _, h := range deleted {
		h.Topology.Lock()
	}
	commit := func(kept map[string]*state.HostDeletion) error {
		return r.cfg.Term.AppendIf(r.encodeLocked(author, changes, kept), nil, func(first segment.LSN) {
			lsn = first + segment.LSN(len(changes)-1)
			for _, c := range changes {
				r.cfg.State.ApplyHost(c)
				r.cfg.State.Snapshot.Access(c)
			}
			r.cfg.State.Control.Publish(next)
		})
	}
	kept, err := r.keepForUndoLocked(changes, author)
	if err == nil {
		if err = commit(kept); errors.Is(err, wal.ErrFull) && len(kept) > 0 { // the deletion frees space, so it matters more than its undo
			err = commit(nil)
		}
	}
	for _, h := range deleted {
		if err == nil {
			h.Empty() // without the append lock, because it may take long
		} else {
			h.DeletionFailed()
		}
		h.Topology.Unlock()
	}
	if err != nil {
		return 0, fmt.Errorf("change users or permissions: %w", err)
	}
	// This comes before the events, which such a binding might pass on. The next start repeats it.
	if err := r.ReviewBindings(before); err != nil {
		r.cfg.Logger.Error("cannot suspend or resume the bindings of changed permissions", "error", err)
	}
	if r.isDirectory() { // a copy would repeat the events, without their author
		r.cfg.Events.ChangedAccess(before, changes, author)
	}
	users := make(map[string]bool)
	for _, c := range changes {
		if c, ok := c.(access.DeleteUser); ok {
			users[c.Name] = true
		}
	}
	if len(users) > 0 || len(deleted) > 0 {
		r.cfg.Gone(users, deleted)
	}
	return lsn, nil
}

// deletedHosts returns the virtual hosts of this group that the changes delete.
func (r *Registry) deletedHosts(changes []access.Change) (deleted []*state.Host) {
	for _, c := range changes {
		if c, ok := c.(access.DeleteVHost); ok {
			if h := r.host(c.Name); h != nil && !slices.Contains(deleted, h.Host) {
				deleted = append(deleted, h.Host)
			}
		}
	}
	return deleted
}

// planHosts gives the virtual hosts among changes their ids and groups. An existing host keeps both.
func (r *Registry) planHosts(changes []access.Change, groups int) (err error) {
	hosts := make(map[string]access.VHost)
	for v := range r.Access().VHosts() {
		hosts[v.Name] = v
	}
	last := r.cfg.State.Used.LastHost
	for i, c := range changes {
		switch c := c.(type) {
		case access.PutVHost:
			v := &c.VHost
			if _, ok := policy.ParseType(v.DefaultQueueType); !ok && v.DefaultQueueType != "" {
				return fmt.Errorf("virtual host %q: unsupported default queue type %q", v.Name, v.DefaultQueueType)
			}
			placed, exists := hosts[v.Name]
			if !exists {
				if v.Shards == nil {
					placed.Group, err = chooseGroup(v, hosts, groups)
				} else if placed.Shards, err = chooseShards(v, hosts, groups); err == nil {
					placed.Group = placed.Shards[0]
				}
				if err != nil {
					return err
				}
				last++
				placed.ID, placed.Cluster = last, r.clusterID()
				hosts[v.Name] = placed
			}
			v.ID, v.Group, v.Cluster, v.Remote = placed.ID, placed.Group, placed.Cluster, placed.Group != 0
			v.Shards, v.Shard, v.Undos, v.Undoing = placed.Shards, 0, placed.Undos, placed.Undoing
			changes[i] = c
		case access.DeleteVHost:
			delete(hosts, c.Name)
		}
	}
	return nil
}

// planUsers gives the users among changes their ids. An existing user keeps its id, and a new one gets an id that was never used.
func (r *Registry) planUsers(changes []access.Change) {
	var next uint64
	if used := r.cfg.State.Used; used.Users {
		next = used.LastUser + 1
	}
	if r.clusterID() != "" { // a recovered directory may have lost ids that other groups still have in wills and policies
		next = max(next, uint64(r.cfg.Now()))
	}
	planned, deleted := make(map[string]uint64), make(map[string]bool)
	for i, c := range changes {
		switch c := c.(type) {
		case access.PutUser:
			name := c.User.Name
			if id, ok := planned[name]; ok {
				c.User.ID = id
			} else if present, ok := r.Access().User(name); ok && !deleted[name] {
				c.User.ID = present.ID
			} else {
				c.User.ID = next
				next++
			}
			planned[name], changes[i] = c.User.ID, c
		case access.DeleteUser:
			delete(planned, c.Name)
			deleted[c.Name] = true
		}
	}
}

// NameNewCluster logs the cluster's name if the data folder has never had a name, a user or a virtual host. Folders of earlier versions
// keep the name that their clients know. It is called before FirstStart.
func (r *Registry) NameNewCluster(name string) error {
	_, named := r.Access().Parameter(access.ClusterName)
	if named || name == "" || name == access.DefaultClusterName || r.cfg.State.Used != (state.Used{}) {
		return nil
	}
	value, _ := json.Marshal(name) // a string
	return r.ChangeAccess(access.SetParameter{Parameter: access.Parameter{Name: access.ClusterName, Value: string(value)}})
}

// FirstStart creates the configured first user if there is no user (AUTH-06). Guest, whom no operator has asked for, is created only in
// a data folder that has never had a user. It is called before clients are served.
func (r *Registry) FirstStart() error {
	for range r.Access().Users() {
		return nil
	}
	first, guest := r.cfg.FirstStart, access.DefaultFirstStart()
	if r.cfg.State.Used.Users && first.User == guest.User && first.Password == guest.Password {
		r.cfg.Logger.Warn("all users have been deleted; add one with 'millrace user add', or start with --default-user")
		return nil
	}
	if first.User != guest.User && first.Password == guest.Password { // unlike guest, this user is not confined to localhost by default
		r.cfg.Logger.Warn("the first administrator has the well-known password guest; change it with 'millrace user password'", "user", first.User)
	}
	changes, err := first.Changes(rand.Reader)
	if err != nil {
		return err
	}
	if _, ok := r.Access().VHost(r.cfg.FirstStart.VHost.Name); ok {
		changes = slices.DeleteFunc(changes, func(c access.Change) bool { _, ok := c.(access.PutVHost); return ok })
	}
	return r.ChangeAccess(changes...)
}
