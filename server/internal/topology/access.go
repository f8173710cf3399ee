package topology

import (
	"crypto/rand"
	"encoding/json"
	"fmt"
	"slices"
	"sync"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/policy"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// accessWrite is for one change of users, permissions or virtual hosts at a time. Its lock comes before all
// others.
type accessWrite struct {
	sync.Mutex
	batch segment.Batch
}

// Deleting is held while virtual hosts are deleted.
func (r *Registry) Deleting() sync.Locker { return &r.write }

// Access returns what is known of users, permissions and virtual hosts now.
func (r *Registry) Access() *access.State { return r.cfg.State.Control.State() }

// ChangeAccess makes changes that make sense one after the other, all or none, and returns when they are
// safe. They count for open connections from now on (AUTH-04); those whose user or virtual host is deleted
// are closed. A virtual host that is deleted takes its queues and exchanges along. Hosts, users and parameters get their ids
// here, whatever the changes say. Errors match access.ErrNoUser or access.ErrNoVHost, or are for operators.
func (r *Registry) ChangeAccess(changes ...access.Change) error {
	return r.ChangeAccessBy(access.Author{}, changes...)
}

// ChangeAccessBy is ChangeAccess with who asked for it.
func (r *Registry) ChangeAccessBy(author access.Author, changes ...access.Change) error {
	if len(changes) == 0 {
		return nil
	}
	if err := r.checkLevel(changes); err != nil {
		return err
	}
	r.write.Lock()
	before := r.Access()
	lsn, err := r.changeAccessLocked(author, slices.Clone(changes))
	after := r.Access()
	r.write.Unlock()
	if err != nil {
		return err
	}
	r.cfg.AccessChanged(before, after)
	// Whoever asked is told that it is done: that stands on this sync.
	return r.settle(true, lsn)
}

func (r *Registry) changeAccessLocked(author access.Author, changes []access.Change) (segment.LSN, error) {
	doomed, err := r.planHosts(changes)
	if err != nil {
		return 0, err
	}
	r.planUsers(changes)
	r.planParameters(changes)
	before := r.cfg.State.Control.State()
	next, err := before.ValidWith(changes...)
	if err != nil {
		return 0, err
	}
	batch, now := &r.write.batch, r.cfg.Now()
	batch.Reset()
	batch.Vital = true
	for _, c := range changes {
		var vhost uint32
		if put, ok := c.(access.PutVHost); ok {
			vhost = put.VHost.ID
		}
		batch.Append(segment.KindTopology, 0, vhost, now, access.EncodeBy(c, author).Raw())
	}
	for _, h := range doomed {
		h.Topology.Lock()
	}
	var lsn segment.LSN
	err = r.cfg.Term.AppendIf(batch, nil, func(first segment.LSN) {
		lsn = first + segment.LSN(len(changes)-1)
		for _, c := range changes {
			r.cfg.State.ApplyHost(c)
			r.cfg.State.Snapshot.Access(c)
		}
		r.cfg.State.Control.Publish(next)
	})
	for _, h := range doomed {
		if err == nil {
			h.Empty() // behind the append lock: it may be much
		}
		h.Topology.Unlock()
	}
	if err != nil {
		return 0, fmt.Errorf("change users or permissions: %w", err)
	}
	r.cfg.Events.ChangedAccess(before, changes, author)
	users := make(map[string]bool)
	for _, c := range changes {
		if c, ok := c.(access.DeleteUser); ok {
			users[c.Name] = true
		}
	}
	if len(users) > 0 || len(doomed) > 0 {
		r.cfg.Gone(users, doomed)
	}
	return lsn, nil
}

// planHosts gives the virtual hosts among changes their numbers, and returns those that will be deleted.
func (r *Registry) planHosts(changes []access.Change) (doomed []*state.Host, err error) {
	numbers := make(map[string]uint32)
	for _, h := range r.cfg.State.Hosts() {
		numbers[h.Name] = h.ID
	}
	last := r.cfg.State.Used.LastHost
	for i, c := range changes {
		switch c := c.(type) {
		case access.PutVHost:
			if t := c.VHost.DefaultQueueType; t != "" {
				if _, ok := policy.ParseType(t); !ok {
					return nil, fmt.Errorf("virtual host %q: unsupported default queue type %q", c.VHost.Name, t)
				}
			}
			if numbers[c.VHost.Name] == 0 {
				last++
				numbers[c.VHost.Name] = last
			}
			c.VHost.ID = numbers[c.VHost.Name]
			changes[i] = c
		case access.DeleteVHost:
			if h := r.host(c.Name); h != nil && !slices.Contains(doomed, h.Host) {
				doomed = append(doomed, h.Host)
			}
			delete(numbers, c.Name)
		}
	}
	return doomed, nil
}

// planUsers gives the users among changes their ids. An existing user keeps its id, and a new one gets an id that was never used.
func (r *Registry) planUsers(changes []access.Change) {
	var next uint64
	if used := r.cfg.State.Used; used.Users {
		next = used.LastUser + 1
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
	if first, guest := r.cfg.FirstStart, access.DefaultFirstStart(); r.cfg.State.Used.Users && first.User == guest.User && first.Password == guest.Password {
		r.cfg.Logger.Warn("all users have been deleted; add one with 'millrace user add', or start with --default-user")
		return nil
	}
	changes, err := r.cfg.FirstStart.Changes(rand.Reader)
	if err != nil {
		return err
	}
	if _, ok := r.Access().VHost(r.cfg.FirstStart.VHost.Name); ok {
		changes = slices.DeleteFunc(changes, func(c access.Change) bool { _, ok := c.(access.PutVHost); return ok })
	}
	return r.ChangeAccess(changes...)
}
