package admin

import (
	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/claims"
)

// showDisk lists what takes the space of one group's log.
func showDisk(r *request) (any, error) {
	if _, err := r.groupOfLog(); err != nil {
		return nil, err
	}
	use := r.api.Broker.DiskUse()
	answer := api.Disk{Lacks: use.Lacks, Owners: []api.DiskOwner{}, Files: []api.DiskFile{}}
	for _, o := range use.Owners {
		answer.Owners = append(answer.Owners, api.DiskOwner{Owner: o.Owner, VHost: o.VHost, Queue: o.Queue, Bytes: o.Bytes})
	}
	for _, f := range use.Files {
		answer.Bytes += f.Bytes
		answer.Files = append(answer.Files, api.DiskFile{
			Name: f.Name, First: uint64(f.From), Bytes: f.Bytes, Claims: append([]claims.Owner{}, f.Claims...), Rewrite: f.Rewrite.Reason, WaitsFor: f.Rewrite.Delay,
		})
	}
	return answer, nil
}
