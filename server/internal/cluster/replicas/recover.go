package replicas

import (
	"errors"
	"fmt"
	"slices"

	"github.com/millrace-mq/millrace/internal/groupdir"
	"github.com/millrace-mq/millrace/server/internal/cluster"
)

// RecoverAll calls [cluster.Recover] for each group in a stopped node's folder, and lets the groups that it lacks start empty. Group 0
// goes last, so an interrupted call can be repeated.
func RecoverAll(data string) error {
	groups, err := groupdir.List(data)
	if err != nil {
		return err
	}
	if !groupdir.IsMember(data) {
		return cluster.Recover(data) // which refuses
	}
	lacking, _, _ := Lacking(data) // the caller has accepted that their number is unknown
	err = cluster.WhileStopped(data, func() error {
		for _, group := range lacking {
			if err := cluster.StartAfresh(groupdir.Path(data, group)); err != nil {
				return fmt.Errorf("group %d: %w", group, err)
			}
		}
		for _, group := range slices.Backward(groups[1:]) {
			if path := groupdir.Path(data, group); groupdir.IsMember(path) {
				if err := cluster.Recover(path); err != nil {
					return fmt.Errorf("group %d: %w", group, err)
				}
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	return cluster.Recover(data)
}

// Lacking returns the groups of which a stopped node has no copy, and how many groups there are. It fails only if the member file is
// damaged and the folder has several groups, because their number is then unknown.
func Lacking(data string) (groups []int, count int, err error) {
	count, err = cluster.CountGroups(data) // RecoverAll reports the other errors
	if found, _ := groupdir.List(data); errors.Is(err, cluster.ErrMemberFile) && len(found) > 1 {
		return nil, 0, err
	}
	for group := 1; group < count; group++ {
		if cluster.IsEmpty(groupdir.Path(data, group)) {
			groups = append(groups, group)
		}
	}
	return groups, max(count, 1), nil
}

// Recover lets a stopped node recreate one group from its own replica, or from scratch if empty is set. The node does that once all other
// nodes answer and have no replica of the group.
func Recover(data string, group int, empty bool) error {
	count, err := cluster.CountGroups(data)
	switch {
	case err != nil:
		return err
	case group < 0 || group >= count:
		return fmt.Errorf("the cluster of %s has no group %d", data, group)
	case group == 0 && empty:
		return errors.New("group 0 cannot start empty, because it has the users and virtual hosts; restore a backup")
	case group == 0:
		return cluster.Recover(data)
	}
	return cluster.WhileStopped(data, func() error {
		if empty {
			return cluster.StartAfresh(groupdir.Path(data, group))
		}
		if !groupdir.IsMember(groupdir.Path(data, group)) {
			return fmt.Errorf("%s has no copy of group %d; while the nodes run, 'millrace cluster status' names those that have one", data, group)
		}
		return cluster.Recover(groupdir.Path(data, group))
	})
}
