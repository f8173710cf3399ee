package remote

import (
	"context"
	"encoding/json"
	"net/http"

	"github.com/millrace-mq/millrace/internal/api"
)

// Plan sends an action below a prefix such as [api.PlanPrefix], and returns the last line of the answer. That has a plan or a result, and
// perhaps an error beside it. progress gets the other lines.
func (b *Broker) Plan(ctx context.Context, prefix string, action *api.Action, header http.Header, progress func(string)) (line api.PlanLine, err error) {
	response, err := b.send(ctx, action.Method, action.PathAt(prefix), []byte(action.Body), header)
	if err != nil {
		return line, err
	}
	if response.StatusCode >= http.StatusMultipleChoices && response.StatusCode != http.StatusConflict {
		return line, b.refusal(response)
	}
	defer response.Body.Close()
	for lines := json.NewDecoder(response.Body); ; progress(line.Progress) {
		line = api.PlanLine{}
		switch err := lines.Decode(&line); {
		case err != nil:
			return line, b.unreachable(ctx, err)
		case line.Plan != nil || line.Result != nil:
			return line, nil
		case line.Progress == "":
			return line, &Refusal{Status: http.StatusConflict, Reason: line.Reason}
		}
	}
}
