package operate

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/tools/command"
)

var errNothingToUndo = command.Usagef("specify what to undo: a RECORD or --queue or --exchange, or a deleted --vhost")

// sendUndo sends a request that names neither a queue nor an exchange. That undoes the deletion of the virtual host, unless the host
// exists and has the record.
func sendUndo(ctx context.Context, a *client, vhost string, ask object, answer *object) error {
	post := func(at string) error { return a.send(ctx, ask["dry_run"] != true, http.MethodPost, at, ask, answer) }
	first := errNothingToUndo
	if ask["record"] != nil {
		if first = post(path("undo", vhost)); !errors.As(first, new(*refused)) {
			return first
		}
	}
	err := post(path("vhosts", vhost, "undo"))
	if why, ok := errors.AsType[*refused](err); ok && (isMissing(err) && !why.unnamed || why.status == http.StatusUnauthorized) {
		if host, _ := a.find(ctx, path("vhosts", vhost)); host != nil { // if that fails, err is the better answer
			return first
		}
	}
	return err
}

var bulkTitles = map[string]string{
	"delete-vhost": "Deletion of", "delete-sessions": "Deletion of MQTT sessions in", "delete-retained": "Deletion of retained messages in",
}

func describeUndoneBulk(c *cobra.Command, u api.UndoneBulk) []string {
	lines := []string{fmt.Sprintf("%s virtual host %s, record %d, %s", bulkTitles[u.Kind], u.VHost, u.Record, u.Time)}
	if u.Kind != "delete-retained" {
		lines = append(lines, toRestore(api.QueueRestore{Messages: u.Messages, Bytes: u.Bytes}))
	}
	lines = appendMissing(lines, u.Missing, u.ColdLosses)
	if u.TransactionsLeftOut > 0 {
		lines = append(lines, fmt.Sprint("  partial undo; prepared transactions that do not return, with their messages: ", u.TransactionsLeftOut))
	}
	if u.KeysLeftOut {
		lines = append(lines, "  partial undo; the deduplication keys do not return, so repeated messages are accepted once more")
	}
	lines = appendCounts(lines, []tally{
		{u.Retained, "retained messages to restore"},
		{u.Delayed, "delayed messages to restore, which then wait in their queues"},
		{u.Queues, "queues and streams to redeclare"},
		{u.Exchanges, "exchanges to redeclare"},
		{u.Bindings, "bindings to restore"},
		{u.Policies, "policies to restore"},
		{u.Permissions, "permissions to restore"},
		{u.Parameters, "shovels, upstreams and sets to restore"},
		{u.Repeats, "messages skipped because they are back already"},
		{u.RetainedLeftOut, "retained messages skipped because they have expired or their topics have newer ones"},
		{u.BindingsLeftOut, "bindings skipped because one end no longer exists"},
		{u.BindingsWithheld, "bindings skipped because another user has redeclared their exchange (--force restores them)"},
		{u.PermissionsLeftOut, "permissions skipped because their users have been deleted"},
		{u.QueuesWithheld, "queues skipped because another one has their name and cannot take their messages ('undo --queue' says why)"},
		{u.DelayedLeftOut, "delayed messages that no queue has taken (" + command.Suggest(c, "rescue") + " routes them again)"},
	})
	if len(u.OtherLosses) > 0 && u.DryRun {
		lines = append(lines, "Other deleted virtual hosts with this name:")
		for _, l := range u.OtherLosses {
			lines = append(lines, fmt.Sprintf("  record %d, %s", l.Record, l.Time))
		}
	}
	return lines
}
