package admin

import (
	"cmp"
	"maps"
	"net/http"
	"net/url"
	"slices"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/server/internal/admin/plan"
)

// An action is a request that removes, moves or sends messages, or takes a setting or a right away. Its function adds the steps to a plan.
// In a dry run it changes nothing, and fails where the action would be refused. Otherwise it acts, and adds only what it has done.
// It is called twice for one request, so it must leave the request as it finds it.
type action func(*request, *plan.Plan) error

// actionTable has actions by the method and the path of their endpoints, as in "DELETE /api/queues/{vhost}/{queue}".
type actionTable map[string]action

// actions returns all actions.
func actions() actionTable {
	all := actionTable{}
	for _, table := range []actionTable{
		removalActions(),
		settingActions(),
		messageActions(),
		restoreActions(),
	} {
		maps.Copy(all, table)
	}
	return all
}

// described makes an action of a function that only describes, and of the endpoint's handler, which does all of that or nothing.
func described(describe action, serve func(*request) (any, error)) action {
	return func(r *request, p *plan.Plan) error {
		var answer any = done{}
		err := describe(r, p)
		if err == nil && !p.DryRun {
			answer, err = serve(r)
		}
		if err != nil {
			p.Steps = nil
			return err
		}
		if _, empty := answer.(done); empty {
			return nil
		}
		return p.SetAnswer(answer)
	}
}

// inGroups makes one description of two. first runs where the request has arrived. Then each runs at the leader of every group that has
// the path's virtual host, or of all groups if the path has none, and describes only that group's queues. All of them must answer.
func inGroups(first, each action) action {
	return func(r *request, p *plan.Plan) error {
		if isPart(r.Request) {
			return each(r, p)
		}
		if err := first(r, p); err != nil {
			return err
		}
		if !r.api.hasGroups() {
			return each(r, p)
		}
		return r.gatherPlans(p, api.PlanPrefix)
	}
}

// byGroups makes an action that every group of the path's virtual host performs for its own objects. The groups are not atomic: the
// result has the steps of those that have acted, and each writes its own audit entry. A group without any of the objects may return notFound.
func byGroups(each action) action {
	return func(r *request, p *plan.Plan) error {
		switch {
		case isPart(r.Request) || slices.Equal(r.groupsOf(r.place), []int{r.api.Group}):
			return each(r, p)
		case p.DryRun:
			return r.gatherPlans(p, api.PlanPrefix)
		}
		p.Delegated = true
		return r.gatherPlans(p, api.ApplyPrefix)
	}
}

// atOnce is the handler of a route that only applies its action. It answers with the result.
func atOnce(act action) func(*request) (any, error) {
	return func(r *request) (any, error) {
		p := &plan.Plan{UpTo: r.api.Broker.Log().Barrier()}
		err := act(r, p)
		return api.PlanLine{Result: p.Shown()}, err
	}
}

// answerOfAction is the handler of a route whose action sets the answer. The parameter dry_run asks for the plan's.
func answerOfAction(act action) func(*request) (any, error) {
	return func(r *request) (any, error) {
		p := &plan.Plan{DryRun: isTrue(r.URL.Query(), "dry_run"), UpTo: r.api.Broker.Log().Barrier()}
		err := act(r, p)
		return encoded(p.Answer), err
	}
}

// gatherPlans adds the plans or the results of the groups, as the prefix says.
func (r *request) gatherPlans(p *plan.Plan, prefix string) (err error) {
	asker := *r
	asker.Request, asker.parts = r.Clone(r.Context()), nil
	defer func() { r.parts = append(r.parts, asker.parts...) }()
	if asker.partBody, err = r.raw(); err != nil {
		return err
	}
	action := api.Action{Path: r.URL.EscapedPath()}
	setPath(asker.URL, action.PathAt(prefix))
	asker.Header.Set(api.TokenHeader, api.AnyPlan)
	lines, err := gather[api.PlanLine](&asker, asker.queryWithout())
	if len(asker.missing) > 0 {
		err = asker.errMissing()
	}
	for _, answer := range lines {
		line := answer.body
		if part := cmp.Or(line.Plan, line.Result); part != nil {
			p.Merge(part)
		}
		if line.Error != "" {
			err = &failure{http.StatusServiceUnavailable, line.Error, line.Reason}
		}
	}
	return err
}

// setPath takes a path that is validly escaped.
func setPath(u *url.URL, escaped string) {
	u.Path, _ = url.PathUnescape(escaped)
	u.RawPath = escaped
}

// stage is what a request asks of an action. The zero value is the endpoint's own route.
type stage uint8

const (
	planning stage = iota + 1
	applying
	stopping
)

// splitStage is split for a path that may have the prefix of a stage. It returns the segments of the endpoint's own path.
func splitStage(path string) (s stage, segments []string, err error) {
	if segments, err = split(path); len(segments) < 3 || segments[0] != "api" || segments[1] != "plans" {
		return 0, segments, err
	}
	switch segments[2] {
	case "apply":
		return applying, slices.Delete(segments, 1, 3), nil
	case "stop":
		return stopping, slices.Delete(segments, 1, 3), nil
	}
	return planning, slices.Delete(segments, 1, 2), nil
}
