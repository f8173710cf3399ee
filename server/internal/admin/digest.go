package admin

import (
	"errors"
	"net/http"

	"github.com/millrace-mq/millrace/server/internal/broker"
)

// digest summarizes the durable state, for comparing it with a copy that was built from the log.
func digest(r *request) (any, error) {
	if _, err := r.groupOfLog(); err != nil {
		return nil, err
	}
	d, err := r.api.Broker.Digest()
	if errors.Is(err, broker.ErrBusy) {
		return nil, &failure{http.StatusServiceUnavailable, "busy", err.Error()}
	}
	return d, err
}
