package consensus

import (
	"fmt"
	"log/slog"
)

// raftLogger passes raft's lines on. The replica logs changes of role itself, so most are for debugging.
type raftLogger struct{ to *slog.Logger }

func (l raftLogger) Debug(...any)                  {}
func (l raftLogger) Debugf(string, ...any)         {}
func (l raftLogger) Info(v ...any)                 { l.Infof("%s", fmt.Sprint(v...)) }
func (l raftLogger) Infof(format string, v ...any) { l.to.Debug("raft: " + fmt.Sprintf(format, v...)) }
func (l raftLogger) Warning(v ...any)              { l.Warningf("%s", fmt.Sprint(v...)) }
func (l raftLogger) Warningf(format string, v ...any) {
	l.Infof(format, v...)
}
func (l raftLogger) Error(v ...any)                 { l.Errorf("%s", fmt.Sprint(v...)) }
func (l raftLogger) Errorf(format string, v ...any) { l.to.Warn("raft: " + fmt.Sprintf(format, v...)) }
func (l raftLogger) Fatal(v ...any)                 { l.Panic(v...) }
func (l raftLogger) Fatalf(format string, v ...any) { l.Panicf(format, v...) }
func (l raftLogger) Panic(v ...any)                 { panic(fmt.Sprint(v...)) }
func (l raftLogger) Panicf(format string, v ...any) { panic(fmt.Sprintf(format, v...)) }
