package role

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"time"

	"github.com/millrace-mq/millrace/internal/backupstream"
	"github.com/millrace-mq/millrace/internal/chans"
	"github.com/millrace-mq/millrace/internal/control"
	"github.com/millrace-mq/millrace/internal/groupdir"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/cluster/peer"
	"github.com/millrace-mq/millrace/server/internal/role/backup"
	"github.com/millrace-mq/millrace/server/internal/store"
)

// loginGrace is how long Shutdown waits for login services. A later answer counts as a refusal.
const loginGrace = time.Second

// single is the role of a server that is not part of a cluster. Its one term lasts from Open to Shutdown.
type single struct {
	node *Node
	term *term
}

func (s *single) open(cfg *Settings) (err error) {
	if groupdir.IsMember(s.node.data) {
		return fmt.Errorf("%s belongs to a cluster node: start it with --cluster-peers and --cluster-secret-file. "+
			"If the other nodes are lost, use 'millrace cluster recover' to run it standalone", s.node.data)
	}
	if groups, _ := groupdir.List(s.node.data); len(groups) > 1 { // an unreadable folder fails below
		return fmt.Errorf("%s holds several raft groups: start it with --cluster-peers, which may name this node alone, "+
			"and --cluster-secret-file", s.node.data)
	}
	if err := store.ClearOutgoing(s.node.data); err != nil {
		s.node.logger.Warn("cannot remove an unfinished backup", "error", err)
	}
	file, open := s.node.definitions, cfg.Broker
	open.NoFirstStart = file.hasUsers // AUTH-06
	s.term, err = s.node.openTerm(cfg, open, nil, func(t *term) error {
		if open.Repair { // the log may have lost records that the continuous backup has
			if err := groupdir.EndLine(s.node.data); err != nil {
				return err
			}
		}
		if !file.atStart { // otherwise the warnings follow the definitions, which may remove their cause
			t.logAccessWarnings()
		}
		return file.applyFirst(t.defineAlone)
	})
	if err == nil {
		s.term.broker.StartUploads()
		s.term.bridges.Start()
		if file.atStart { // the first clients must find the queues of the file's bridges
			s.term.bridges.AwaitSources(s.term.aborted)
		}
	}
	return err
}

func (s *single) Serve(at Endpoint, conn net.Conn) {
	if !s.term.enter(&s.term.clients) {
		s.node.reject(conn)
		return
	}
	defer s.term.clients.Done()
	s.term.serve(at, conn)
}

func (s *single) ServeAPI(w http.ResponseWriter, r *http.Request) {
	if !s.term.answer(s.term.api, w, r) {
		NotServing(w)
	}
}

func (s *single) ServeMetrics(w http.ResponseWriter, r *http.Request) {
	if !s.term.answer(s.term.metrics, w, r) {
		NotServing(w)
	}
}

func (s *single) Operator() control.Operator {
	return singleOperator{s.term.broker, s.node.version, s.term.api.Operator()}
}

func (s *single) WhyNotReady() string {
	if chans.Closed(s.Failed()) {
		return "the log has failed"
	}
	return ""
}

func (s *single) WhyNotLeader() string {
	why := s.WhyNotReady()
	if why == "" && !s.term.broker.Leads() {
		return "not the leader"
	}
	return why
}

// WhyNotStop finds no reason, because no other node depends on a single one.
func (s *single) WhyNotStop() string { return "" }

func (s *single) Identity() (string, net.Addr) { return "", nil }
func (s *single) ReloadSecret() error          { return errors.New("the server is not a member of a cluster") }

func (s *single) define(next, previous *fileVersion) error {
	return s.term.defineWithBridges(next, previous)
}

func (s *single) reconfigure(cfg *Settings) { s.term.reconfigure(cfg) }
func (s *single) Recovery() broker.Recovery { return s.term.broker.Recovery() }
func (s *single) Failed() <-chan struct{}   { return s.term.broker.Failed() }
func (s *single) EndRequests()              { s.term.endRequests() }

func (s *single) close() error {
	defer s.term.cancelLogins()
	defer time.AfterFunc(loginGrace, func() {
		s.term.cancelLogins()
		s.node.cancel()
	}).Stop()
	s.term.bridges.Stop(context.Background())
	err := s.term.close()
	s.node.mu.clients.Wait()
	return err
}

// sendBackup implements admin.Backup on a single node.
func (t *term) sendBackup(ctx context.Context, to io.Writer) error {
	return backup.Send(ctx, to, t.node.data, t.node.logger, func(_ context.Context, s *backup.Sender) (done backupstream.Summary, err error) {
		b, err := s.Local(0, t.broker.Backup)
		done.Backup, err = backup.Result(b, t.node.version, err)
		return done, err
	})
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

func (s *single) SetPeers([]peer.Address) error {
	return errors.New("a single node needs a restart to join a cluster")
}
