package definitions

import (
	"cmp"
	"slices"
)

// Merge combines the files of a folder with the result that importing them in order would have: the first declaration of a queue or an
// exchange wins, and the last version of everything else. Unlike separate imports, a file may refer to objects of a later one.
func Merge(files []*Definitions) *Definitions {
	d := new(Definitions)
	for _, f := range files {
		d.Users = append(d.Users, f.Users...)
		d.VHosts = append(d.VHosts, f.VHosts...)
		d.VHostLimits = append(d.VHostLimits, f.VHostLimits...)
		d.Permissions = append(d.Permissions, f.Permissions...)
		d.TopicPermissions = append(d.TopicPermissions, f.TopicPermissions...)
		d.Policies = append(d.Policies, f.Policies...)
		d.Exchanges = append(d.Exchanges, f.Exchanges...)
		d.Queues = append(d.Queues, f.Queues...)
		d.Bindings = append(d.Bindings, f.Bindings...)
		d.Parameters = append(d.Parameters, f.Parameters...)
		d.Bridges = append(d.Bridges, f.Bridges...)
		d.Notes = append(d.Notes, f.Notes...)
		d.Skipped.Join(&f.Skipped)
		d.sources = append(d.sources, f.sources...)
	}
	type key [3]any
	d.Users = unique(d.Users, func(u *User) key { return key{u.Name} }, mergeUser)
	d.VHosts = unique(d.VHosts, func(v *VHost) key { return key{v.Name} }, mergeVHost)
	d.VHostLimits = unique(d.VHostLimits, func(l *VHostLimits) key { return key{l.VHost} }, keepLast)
	d.Permissions = unique(d.Permissions, func(p *Permission) key { return key{p.VHost, p.User} }, keepLast)
	d.TopicPermissions = unique(d.TopicPermissions, func(p *TopicPermission) key { return key{p.VHost, p.User, p.Exchange} }, keepLast)
	d.Policies = unique(d.Policies, func(p *Policy) key { return key{p.VHost, p.Name, p.Operator} }, keepLast)
	d.Parameters = unique(d.Parameters, func(p *Parameter) key { return key{p.Name} }, keepLast)
	d.Bridges = unique(d.Bridges, func(b *Bridge) key { return key{b.VHost, b.Component, b.Name} }, keepLast)
	d.Exchanges = unique(d.Exchanges, func(x *Exchange) key { return key{x.VHost, x.Name} }, keepFirst)
	d.Queues = unique(d.Queues, func(q *Queue) key { return key{q.VHost, q.Name} }, keepFirst)
	return d
}

// unique reduces the items that have the same key to one, in the place of the first.
func unique[T any, K comparable](items []T, keyOf func(*T) K, merge func(earlier, later T) T) []T {
	kept, at := items[:0], make(map[K]int)
	for i := range items {
		key := keyOf(&items[i])
		if j, found := at[key]; found {
			kept[j] = merge(kept[j], items[i])
		} else {
			at[key], kept = len(kept), append(kept, items[i])
		}
	}
	return slices.Clip(kept)
}

func keepFirst[T any](earlier, _ T) T { return earlier }
func keepLast[T any](_, later T) T    { return later }

func mergeUser(earlier, later User) User {
	if later.Limits == nil {
		later.Limits = earlier.Limits
	}
	return later
}

func mergeVHost(earlier, later VHost) VHost {
	if later.OnlyUnset { // it only fills gaps
		earlier, later = later, earlier
	}
	later.Description = cmp.Or(later.Description, earlier.Description)
	later.DefaultQueueType = cmp.Or(later.DefaultQueueType, earlier.DefaultQueueType)
	later.Group, later.Shards = cmp.Or(later.Group, earlier.Group), cmp.Or(later.Shards, earlier.Shards)
	later.Tracing = cmp.Or(later.Tracing, earlier.Tracing)
	later.Protected = cmp.Or(later.Protected, earlier.Protected)
	later.IgnoreTransactionID = cmp.Or(later.IgnoreTransactionID, earlier.IgnoreTransactionID)
	later.IgnoreSequence = cmp.Or(later.IgnoreSequence, earlier.IgnoreSequence)
	if later.Tags == nil {
		later.Tags = earlier.Tags
	}
	return later
}
