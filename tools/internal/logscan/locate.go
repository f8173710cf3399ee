package logscan

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/internal/groupdir"
	"github.com/millrace-mq/millrace/internal/logquery"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/internal/choice"
	"github.com/millrace-mq/millrace/tools/internal/display"
	"github.com/millrace-mq/millrace/tools/internal/remote"
)

// GroupFlag gives a command --group.
func GroupFlag(c *cobra.Command) {
	c.Flags().Int("group", 0, "use only the raft group with this `number` (default: that of --vhost, or all)")
}

// SourceFlags gives a command --data and --url, and returns where the value of --data will be.
func SourceFlags(c *cobra.Command) *string {
	data := DataFlag(c)
	c.Flags().String("url", "", "`URL` of a remote broker, as in http://user:password@host:15672; can also be set with MILLRACE_URL or a context")
	return data
}

// Broker returns the broker through which a command reads the log, or nil if it reads a data folder or a backup.
func Broker(c *cobra.Command) (*remote.Broker, error) {
	if BackupOf(c) != nil {
		return nil, nil
	}
	switch chosen, err := choice.Broker(c.Flags()); {
	case err != nil:
		return nil, err
	case c.Flag("url") == nil:
	case chosen.Remote:
		broker, err := chosen.Connect()
		if _, ok := folderInstead(chosen); err == nil && ok && logquery.View(c.Name()).ShowsState() {
			if _, err := broker.Groups(c.Context()); errors.Is(err, remote.ErrUnavailable) {
				return nil, nil
			}
		}
		return broker, err
	case readsShards(c, chosen.Address):
		if broker, err := chosen.Connect(); err == nil { // otherwise the command reads the shards that the folder has
			return broker, nil
		}
	}
	return nil, nil
}

// readsShards reports whether a command names a sharded virtual host, whose logs may be on other nodes, or needs a shard that is.
func readsShards(c *cobra.Command, data string) bool {
	hosts := remote.FlagValues(c, "vhost")
	group, _ := c.Flags().GetInt("group") // 0 if there is no such flag
	if len(hosts) != 1 && group == 0 && c.Name() != "explain" || c.Name() == "replay" {
		return false
	}
	g, _ := ReadGroups(c, data) // the command reports what is wrong with the folder
	if c.Flags().Changed("group") && slices.Contains(g.Present, group) {
		return false
	}
	needed := func(n int) bool { return slices.Contains(g.Missing, n) && (n == group || !c.Flags().Changed("group")) }
	for name, groups := range g.OfHost {
		if len(groups) > 1 && (slices.Contains(hosts, name) || len(hosts) == 0 && slices.ContainsFunc(groups, needed)) {
			return true
		}
	}
	return false
}

// Locate finds the logs that a command's flags select for a query, at the result of [Broker].
func Locate(c *cobra.Command, q *logquery.Query, broker *remote.Broker) (_ *Logs, err error) {
	l := &Logs{Job: JobOf(c, q, ""), Broker: broker, Groups: []int{0}, command: c}
	if broker != nil && remote.IsURL(broker.String()) {
		l.Place = URLOption(broker.String()) + command.Given(c, "tls-ca", "tls-insecure")
	}
	if broker == nil && l.Backup == nil {
		folder, err := folderOf(c)
		if err != nil {
			return nil, err
		}
		l.Data = folder.Address
	}
	if c.Flags().Changed("group") {
		chosen, err := c.Flags().GetInt("group")
		l.Group = logquery.Some(chosen)
		if l.Backup != nil && (chosen < 0 || chosen >= l.Backup.history.Groups()) {
			return nil, fmt.Errorf("the backup has no group %d", chosen)
		}
		if l.Groups[0] = chosen; broker == nil && l.Backup == nil && chosen != 0 && !HasLog(l.Folder(chosen)) {
			return nil, fmt.Errorf("group %d is not in %s; see '%s'", chosen, l.Data, clusterStatus(l.command))
		}
		return l, err
	}
	all, err := l.readGroups()
	if err != nil || !l.Labelled {
		return l, err
	}
	if l.Groups, err = l.selectGroups(&all); err != nil {
		return nil, err
	}
	if why := l.whyOneGroup(); why != "" {
		// A record number must not be taken for one of the only group that happens to be here.
		if len(l.Groups) > 1 || len(all.Missing) > 0 && l.View == logquery.Explain {
			return nil, command.Usagef("%s; choose one with --group (this %s has %s)", why, l.place(), display.Groups(l.Groups))
		}
		l.Labelled, l.Group = false, logquery.Some(l.Groups[0])
		return l, c.Flags().Set("group", strconv.Itoa(l.Groups[0]))
	}
	return l, nil
}

// selectGroup makes a command that reads --data by itself read a group.
func (l *Logs) selectGroup(group int) {
	if l.Backup != nil { // --data may name the destination of a replay
		l.Backup.group = group
		return
	}
	_ = l.command.Flag("data").Value.Set(l.Folder(group)) // it takes any text
}

func (l *Logs) place() string {
	if l.Broker != nil {
		return "cluster"
	}
	if l.Backup != nil {
		return "backup"
	}
	return "folder"
}

// readGroups also sets Labelled.
func (l *Logs) readGroups() (Groups, error) {
	if l.Backup != nil {
		g := l.Backup.groups()
		l.Labelled = g.Several()
		return g, nil
	}
	if l.Broker == nil {
		g, err := ReadGroups(l.command, l.Data)
		l.Labelled = g.Several()
		return g, err
	}
	g, err := l.Broker.Groups(l.command.Context())
	l.Labelled = g.Count > 1
	return Groups{Present: g.Groups, OfHost: groupsOfHosts(g.VHosts, g.Shards)}, err
}

// whyOneGroup says why the command cannot run for several groups, or returns "".
func (l *Logs) whyOneGroup() string {
	isNumber := func(s string) bool { _, err := strconv.ParseUint(s, 10, 64); return err == nil }
	switch {
	case l.Record != 0, isNumber(l.From), isNumber(l.To), isNumber(l.At):
		return "each group has its own record numbers"
	case l.Broker != nil && (l.Held || l.At != ""):
		return "--held and --at read one group at a time"
	case l.Broker != nil:
	case l.View == logquery.Export, l.View == logquery.Queue:
		return l.command.Name() + " reads one group at a time"
	case l.View == logquery.Tail && l.Follow:
		return "--follow reads one group at a time"
	}
	return ""
}

// selectGroups returns the groups that have the names which the command asks for. There is at least one.
func (l *Logs) selectGroups(g *Groups) (groups []int, _ error) {
	names := logquery.Selection{VHosts: l.VHosts, Queues: l.Queues, Exchange: l.Exchange}
	if ofHosts, err := l.groupsOf(g, names.VHosts); err != nil || len(ofHosts) == 1 {
		return ofHosts, err
	} else if ofHosts != nil { // the other names choose among the shards
		other := func(n int) bool { return !slices.Contains(ofHosts, n) }
		g.Present, g.Missing, names.VHosts = slices.DeleteFunc(g.Present, other), slices.DeleteFunc(g.Missing, other), nil
	}
	g.WarnMissing(l.command)
	if len(names.VHosts)+len(names.Queues)+len(names.Exchange) == 0 {
		return g.Present, nil
	}
	var first error
	for _, n := range g.Present {
		unknown := l.checkNames(n, &names)
		if first = cmp.Or(first, unknown); unknown == nil {
			groups = append(groups, n)
		}
	}
	if len(groups) == 0 && len(g.Missing) > 0 {
		return nil, fmt.Errorf("no group in this folder has all these names; for %s, use --url or another node", display.Groups(g.Missing))
	}
	if len(groups) == 0 {
		return nil, fmt.Errorf("no group in this %s has all these names; in group %d, %w", l.place(), g.Present[0], first)
	}
	return groups, l.Ctx.Err()
}

// groupsOf returns the groups of some virtual hosts, which must all have the same ones, or nil if none is known. At least one is present.
func (l *Logs) groupsOf(g *Groups, hosts []string) (groups []int, _ error) {
	fewest := groupdir.Max
	for _, host := range hosts {
		of, ok := g.OfHost[host]
		if !ok {
			continue
		}
		if !slices.ContainsFunc(of, func(n int) bool { return !slices.Contains(g.Missing, n) }) {
			return nil, fmt.Errorf("virtual host %s is in %s, which is not in %s; see '%s'", display.Name(host), display.Groups(of), l.Data, clusterStatus(l.command))
		}
		for _, n := range of {
			if !slices.Contains(groups, n) {
				groups = append(groups, n)
			}
		}
		fewest = min(fewest, len(of))
	}
	if len(groups) > fewest {
		return nil, command.Usagef("these virtual hosts are in %s; run the command for one group at a time", display.Groups(groups))
	}
	return groups, nil
}

// checkNames returns an error if a group lacks one of the names. A group that cannot be read passes, so that the command reports it.
func (l *Logs) checkNames(group int, names *logquery.Selection) error {
	q := logquery.New(logquery.Tail) // of no records, it only checks the names
	q.Scope, q.Lines, q.VHosts, q.Queues, q.Exchange = l.Scope, 0, names.VHosts, names.Queues, names.Exchange
	err := l.Run(func(j *Job) error {
		reader, err := Open(j)
		if err != nil {
			return nil
		}
		defer reader.Close()
		j.Since, j.From = l.Since, l.From // a backup is searched for names only from there on
		if err := reader.CheckNames(&j.Selection); reader.Log.Err() == nil {
			return err
		}
		return nil
	}, *q, group, io.Discard, nil)
	if err == command.ErrFaults || errors.Is(err, remote.ErrUnavailable) {
		return nil
	}
	return err
}
