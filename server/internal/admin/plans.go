package admin

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/server/internal/admin/plan"
)

const (
	planLasts     = time.Hour
	progressEvery = 200 * time.Millisecond
)

var errStopped = &failure{http.StatusConflict, "stopped", "the action was stopped"}

// planRun is the answer that plans or applies an action, in lines of [api.PlanLine].
type planRun struct {
	r        *request
	action   action
	out      *lines
	reported time.Time
}

// token is what a client gets with a plan. It is sealed with the key of the sessions, so every leader can open it. It grants nothing.
type token struct {
	plan.Terms
	Request []byte    `json:"q"` // a digest of the user and the action
	Ends    time.Time `json:"e"`
}

// serveStage is the handler of a request that has a stage. From here on, the request has the path of the action's own route.
func (r *request) serveStage(e *route, segments []string) (any, error) {
	if e.action == nil {
		return nil, &failure{http.StatusNotFound, "no_plan", "this route has no plans, because it takes nothing away"}
	}
	if r.stage == stopping {
		return r.stopApply()
	}
	if group := r.groupFor(e); group != AnyGroup && group != r.api.Group && group < r.api.groupCount() && !isPart(r.Request) {
		return nil, errOtherGroup
	}
	path := ""
	for _, name := range segments {
		path += "/" + url.PathEscape(name)
	}
	r.Request = r.Clone(r.Context())
	setPath(r.URL, path)
	r.planRun = &planRun{r: r, action: e.action}
	return r.planRun, nil
}

// applyKey identifies a running apply.
func (r *request) applyKey() string { return r.user.Name + " " + r.Header.Get(api.TokenHeader) }

func (r *request) stopApply() (any, error) {
	stop, ok := r.api.applies.Load(r.applyKey())
	if !ok {
		return nil, notFound
	}
	stop.(context.CancelCauseFunc)(errStopped)
	return done{}, nil
}

// progress tells the client how far a long action has come. It does nothing for the action's own route.
func (r *request) progress(format string, args ...any) {
	if run := r.planRun; run != nil && !isPart(r.Request) && time.Since(run.reported) >= progressEvery {
		run.reported = time.Now()
		run.out.tell(api.PlanLine{Progress: fmt.Sprintf(format, args...)})
	}
}

// write implements list.
func (run *planRun) write(w http.ResponseWriter, r *request) error {
	ctx, out, end := r.streamLines(w)
	defer end()
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	outer := r.Request
	r.Request, run.out, run.reported, out.timeout = r.WithContext(ctx), out, time.Now(), commandWrites
	defer func() { r.Request = outer }()

	var line api.PlanLine
	var err error
	if r.stage == planning {
		line, err = run.plan()
	} else {
		if line, err = run.apply(stop); line.Result != nil {
			r.awaitBridges()
		}
	}
	if errors.Is(context.Cause(ctx), errStopped) && err != nil {
		err = errStopped
	}
	switch {
	case err != nil && line.Result == nil && !out.begun:
		return err
	case err != nil:
		f := r.api.failureOf(r, err)
		line.Error, line.Reason = f.kind, fmt.Sprint(f.reason)
	case line.Error != "" && !out.begun:
		out.begin()
		w.WriteHeader(http.StatusConflict)
	}
	return out.send(line)
}

// call runs the action once for an empty plan, whose UpTo may be 0.
func (run *planRun) call(p *plan.Plan) (*plan.Plan, error) {
	r := run.r
	p.UpTo = cmp.Or(p.UpTo, r.api.Broker.Log().Barrier())
	if vhost, ok := r.names["vhost"]; ok {
		p.VHosts = []string{vhost}
	}
	r.warnings = nil
	err := run.action(r, p)
	r.noteWhoMayUndo(p)
	if !run.out.begun && err == nil {
		warnOfInput(r.header, r)
	} else {
		for _, warning := range r.warnings {
			p.Notef("Warning: %s.", warning)
		}
	}
	return p, err
}

func (run *planRun) plan() (api.PlanLine, error) {
	p, err := run.call(&plan.Plan{DryRun: true})
	switch {
	case err != nil:
		return api.PlanLine{}, err
	case isPart(run.r.Request):
		return api.PlanLine{Plan: &p.Plan}, nil
	}
	return run.offer(p, "", "")
}

// offer returns a dry run with its token, and the reason for which an apply has not acted.
func (run *planRun) offer(p *plan.Plan, kind, reason string) (api.PlanLine, error) {
	digest, err := run.digest()
	if err != nil {
		return api.PlanLine{}, err
	}
	text, err := json.Marshal(token{p.Terms(), digest, time.Now().Add(planLasts).Truncate(time.Second)})
	shown := p.Shown()
	shown.Token = base64.RawURLEncoding.EncodeToString(sessionCipher(run.r.api.sessions.secrets()[0]).Seal(nil, nil, text, nil))
	return api.PlanLine{Plan: shown, Error: kind, Reason: reason}, err
}

// digest reads the body, so the action must have checked the user's permissions before.
func (run *planRun) digest() ([]byte, error) {
	r := run.r
	body, err := r.raw()
	h := sha256.New()
	fmt.Fprintf(h, "%q %q %q %q ", r.user.Name, r.Method, r.URL.EscapedPath(), r.URL.Query().Encode())
	h.Write(body)
	return h.Sum(nil)[:16], err
}

// apply acts if the client has consented to what the action does now.
func (run *planRun) apply(stop context.CancelCauseFunc) (api.PlanLine, error) {
	r := run.r
	defer r.unlockSettings()
	p := new(plan.Plan)
	if given := r.Header.Get(api.TokenHeader); given != api.AnyPlan {
		if given != "" {
			if _, running := r.api.applies.LoadOrStore(r.applyKey(), stop); running {
				return api.PlanLine{}, &failure{http.StatusConflict, "running", "this plan is being applied already"}
			}
			defer r.api.applies.Delete(r.applyKey())
		}
		checked, refusal, err := run.check(given)
		if checked == nil {
			return refusal, err
		}
		if p.UpTo, p.Choice = checked.UpTo, checked.Choice; given != "" && !r.allowsGrowth() {
			p.Checked = checked
		}
		r.header.Del(api.WarningHeader) // the next call repeats them
	}
	r.planNumber = 1 + rand.Int64N(1<<53-1) // exact in JSON
	first := r.api.Broker.Log().Last() + 1
	_, err := run.call(p)
	if errors.Is(err, plan.ErrExceeded) {
		return run.offerAgain(err.Error())
	}
	if err != nil && len(p.Steps) == 0 {
		return api.PlanLine{}, err
	}
	p.Incomplete = p.Incomplete || err != nil
	r.auditPlan(p, first)
	if isPart(r.Request) {
		return api.PlanLine{Result: &p.Plan}, err
	}
	return api.PlanLine{Result: p.Shown()}, err
}

func (r *request) allowsGrowth() bool { return r.Header.Get(api.GrowthHeader) == "true" }

// check plans again. It returns that plan if the action may go ahead, and otherwise the refusal.
func (run *planRun) check(given string) (_ *plan.Plan, refusal api.PlanLine, err error) {
	r := run.r
	if given == "" {
		p, err := run.call(&plan.Plan{DryRun: true})
		if err != nil {
			return nil, refusal, err
		}
		if p.Shown().NeedsConsent {
			refusal, err = run.offer(p, api.NeedsConsent, "nothing was changed, because this plan needs consent")
			return nil, refusal, err
		}
		return p, refusal, nil
	}
	why := "the token has expired, or is not from this broker"
	if t := r.openToken(given); t != nil {
		p, err := run.call(&plan.Plan{DryRun: true, UpTo: t.UpTo, Choice: t.Choice})
		if err != nil {
			return nil, refusal, err
		}
		digest, err := run.digest()
		if err != nil {
			return nil, refusal, err
		}
		if !slices.Equal(digest, t.Request) {
			return nil, refusal, badRequest("the token is for another request or user")
		}
		if why = t.Exceeded(p, r.allowsGrowth()); why == "" {
			return p, refusal, nil
		}
	}
	refusal, err = run.offerAgain(why)
	return nil, refusal, err
}

// offerAgain refuses an apply with a new plan.
func (run *planRun) offerAgain(why string) (api.PlanLine, error) {
	p, err := run.call(&plan.Plan{DryRun: true})
	if err != nil {
		return api.PlanLine{}, err
	}
	return run.offer(p, api.PlanChanged, "nothing was changed, because the plan no longer holds: "+why)
}

// openToken returns nil unless a token is valid.
func (r *request) openToken(given string) *token {
	sealed, _ := base64.RawURLEncoding.DecodeString(given) // a part of it does not open
	text, ok := r.api.sessions.open(sealed)
	var t token
	if !ok || json.Unmarshal(text, &t) != nil || time.Now().After(t.Ends) {
		return nil
	}
	return &t
}
