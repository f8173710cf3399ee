package remote

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/terminal"
)

const (
	// heartbeatEvery is how often a command sends an empty frame. The broker checks the user's permissions at each frame, and the write ends
	// a command whose broker has died.
	heartbeatEvery = time.Second
	// frameBytes is the most output in one frame.
	frameBytes = 32 << 10
)

// Caller is the remote user for whom the broker runs a command. It is safe for concurrent use.
type Caller struct {
	api.LogCaller

	mu     sync.Mutex
	frames *json.Encoder
}

type callerKey struct{}

// CallerOf returns the remote caller of a command, or nil.
func CallerOf(c *cobra.Command) *Caller {
	caller, _ := c.Context().Value(callerKey{}).(*Caller)
	return caller
}

// Answer gives a command the hidden flag --caller, with which it prints frames.
func Answer(c *cobra.Command) {
	described, run := c.Flags().String("caller", "", "print frames for this remote caller"), c.RunE
	c.Flag("caller").Hidden = true
	c.RunE = func(c *cobra.Command, args []string) error {
		if *described == "" {
			return run(c, args)
		}
		caller := &Caller{frames: json.NewEncoder(c.OutOrStdout())}
		if err := json.Unmarshal([]byte(*described), &caller.LogCaller); err != nil {
			return command.Usagef("--caller: %w", err)
		}
		ctx, stop := context.WithCancel(context.WithValue(c.Context(), callerKey{}, caller))
		c.SetContext(ctx)
		c.SetOut(terminal.Remote(frameWriter{to: caller}, caller.Width).Coloured(caller.Colours))
		c.SetErr(frameWriter{to: caller, stderr: true})
		var beating sync.WaitGroup
		beating.Go(func() { caller.beat(ctx) })
		err := run(c, args)
		interrupted := ctx.Err() // for example by a service manager that stops the broker
		stop()
		beating.Wait()
		if interrupted != nil {
			return interrupted
		}
		if failed, ok := errors.AsType[*fs.PathError](err); ok {
			err = fmt.Errorf("the broker cannot read its log: %w", failed.Err)
		}
		return caller.send(endOf(err))
	}
}

func (c *Caller) beat(ctx context.Context) {
	for beats := time.Tick(heartbeatEvery); c.send(api.LogFrame{}) == nil; {
		select {
		case <-ctx.Done():
			return
		case <-beats:
		}
	}
}

// Reached says that the output is complete up to a record.
func (c *Caller) Reached(lsn uint64) error { return c.send(api.LogFrame{After: lsn}) }

// Return sends a value for [Stream.Result].
func (c *Caller) Return(result any) error {
	encoded, err := json.Marshal(result)
	if err != nil {
		return err
	}
	return c.send(api.LogFrame{Result: encoded})
}

func (c *Caller) send(frame api.LogFrame) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.frames.Encode(frame)
}

// frameWriter is a command's stdout or stderr.
type frameWriter struct {
	to     *Caller
	stderr bool
}

// Write implements io.Writer.
func (w frameWriter) Write(p []byte) (n int, err error) {
	for piece := range slices.Chunk(p, frameBytes) {
		frame := api.LogFrame{Out: piece}
		if w.stderr {
			frame = api.LogFrame{Err: piece}
		}
		if err := w.to.send(frame); err != nil {
			return n, err
		}
		n += len(piece)
	}
	return n, nil
}
