package server

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"time"

	"github.com/millrace-mq/millrace/internal/groupdir"
	"github.com/millrace-mq/millrace/server/control"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/role/backup"
)

// loginGrace is how long Shutdown waits for login services. A later answer counts as a refusal.
const loginGrace = time.Second

// single is the role of a server that is not part of a cluster. Its one term lasts from Open to Shutdown.
type single struct {
	server  *Server
	term    *term
	version string
}

func (n *single) open(cfg *Config) (err error) {
	if groupdir.IsMember(cfg.Data) {
		return fmt.Errorf("%s belongs to a cluster node: start it with --cluster-peers and --cluster-secret-file. "+
			"If the other nodes are lost, use 'millrace cluster recover' to run it standalone", cfg.Data)
	}
	if groups, _ := groupdir.List(cfg.Data); len(groups) > 1 { // an unreadable folder fails below
		return fmt.Errorf("%s holds several raft groups: start it with --cluster-peers, which may name this node alone, "+
			"and --cluster-secret-file", cfg.Data)
	}
	file, open := n.server.definitions, cfg.broker()
	open.NoFirstStart, n.version = file.hasUsers, cfg.Version // AUTH-06
	n.term, err = n.server.openTerm(cfg, open, func(t *term) error {
		if cfg.Definitions == "" { // otherwise the warnings follow the definitions, which may remove their cause
			t.logAccessWarnings()
		}
		return file.applyFirst(t.define)
	})
	if err == nil {
		n.term.bridges.Start()
	}
	return err
}

func (n *single) serve(l *listener, conn net.Conn) {
	if !n.term.enter(&n.term.clients) {
		n.server.turnAway(conn)
		return
	}
	defer n.term.clients.Done()
	n.term.serve(l.service, n.server.accessKind(l), conn)
}

func (n *single) serveAPI(w http.ResponseWriter, r *http.Request) {
	if !n.term.answer(n.term.api, w, r) {
		notServing(w)
	}
}

func (n *single) serveMetrics(w http.ResponseWriter, r *http.Request) {
	if !n.term.answer(n.term.metrics, w, r) {
		notServing(w)
	}
}

func (n *single) operator() control.Operator {
	return singleOperator{n.term.broker, n.version, n.term.api.Operator()}
}

func (n *single) whyNotReady() string {
	if isClosed(n.failed()) {
		return "the log has failed"
	}
	return ""
}

func (n *single) whyNotLeader() string {
	why := n.whyNotReady()
	if why == "" && !n.term.broker.Leads() {
		return "not the leader"
	}
	return why
}

// whyNotStop finds no reason, because no other node depends on a single one.
func (n *single) whyNotStop() string { return "" }

func (n *single) reconfigure(cfg *Config)              { n.term.reconfigure(cfg) }
func (n *single) define(next, previous *reading) error { return n.term.define(next, previous) }
func (n *single) recovery() broker.Recovery            { return n.term.broker.Recovery() }
func (n *single) failed() <-chan struct{}              { return n.term.broker.Failed() }
func (n *single) endRequests()                         { n.term.endRequests() }

func (n *single) close() error {
	defer n.term.cancelLogins()
	defer time.AfterFunc(loginGrace, func() {
		n.term.cancelLogins()
		n.server.giveUp()
	}).Stop()
	n.term.bridges.Stop(context.Background())
	err := n.term.close()
	n.server.mu.clients.Wait()
	return err
}

// singleOperator answers the control socket of a single node.
type singleOperator struct {
	broker       *broker.Broker
	version      string
	http.Handler // the management API, with the rights of the data folder's owner
}

// Backup implements control.Operator.
func (o singleOperator) Backup(ctx context.Context, to string) (control.Backup, error) {
	b, err := o.broker.Backup(ctx, to)
	return backup.Result(b, o.version, err)
}

// CopyIndex implements control.IndexCopier.
func (o singleOperator) CopyIndex(name string) error {
	return backup.MarkRefused(o.broker.CopyIndex(name))
}
