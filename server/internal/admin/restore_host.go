package admin

import (
	"fmt"
	"net/http"
	"net/url"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/admin/plan"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
)

// serveHostUndo also answers the directory, which asks each group of the host for its part.
func serveHostUndo(r *request) (any, error) {
	query := r.URL.Query()
	if !isPart(r.Request) || !query.Has("id") {
		return serveRestore(undoHost)(r)
	}
	id, err := wholeNumber(query, "id", 0)
	undos, undosErr := wholeNumber(query, "undos", 0)
	if err != nil || undosErr != nil {
		return nil, badRequest("id and undos must be numbers")
	}
	deleted := &access.VHost{Name: r.names["name"], ID: uint32(id), Undos: int(undos)}
	return r.api.Broker.Registry().UndoInGroup(deleted, r.author(), isTrue(query, "dry_run"))
}

// undoHost brings back a deleted virtual host.
func undoHost(r *request, p *plan.Plan) error {
	registry := r.api.Broker.Registry()
	b, err := r.restoreBody()
	if err != nil {
		return err
	}
	asked := topology.HostUndo{Name: r.names["name"], DryRun: p.DryRun, By: r.author()}
	if b.has("record") {
		asked.Record = b.record("record", 0)
	}
	if asked.Record = chosenRecord(p, asked.Record); b.fault != nil {
		return b.fault
	} else if r.api.Group != 0 {
		return badRequest("this route takes no group")
	}
	asked.InGroup = func(group int, deleted *access.VHost, dryRun bool) (*api.UndoneBulk, error) {
		if group == 0 {
			return registry.UndoInGroup(deleted, asked.By, dryRun)
		}
		part := new(api.UndoneBulk)
		return part, r.awaitAnswer(r.ask(group, url.Values{
			"group": {fmt.Sprint(group)}, "id": {fmt.Sprint(deleted.ID)}, "undos": {fmt.Sprint(deleted.Undos)}, "dry_run": {fmt.Sprint(dryRun)},
		}, nil), part)
	}
	u, err := registry.UndoHost(asked)
	if err != nil {
		return err
	}
	p.Choice = fmt.Sprint(u.Record)
	return describeBulkUndo(p, u)
}

// awaitAnswer decodes the whole answer of a group, or returns its failure.
func (r *request) awaitAnswer(p *part, answer any) error {
	if !p.await(r.Context()) {
		r.lose(p)
		return r.errMissing()
	}
	if p.status != http.StatusOK {
		return p.refusal(r.memory)
	}
	return p.decode(r.memory, answer)
}
