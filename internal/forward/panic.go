package forward

import "runtime/debug"

// PanicError is a panic that [Contain] has caught. It ends [Run], whichever goroutine it comes from.
type PanicError struct {
	Value any
	Stack []byte
}

// Error leaves out the value, which may quote a message or a password.
func (*PanicError) Error() string { return "internal error" }

// Contain calls f, and turns a panic into a [*PanicError]. An end that starts a goroutine of its own uses it, and passes the error to
// [Feedback.Fail].
func Contain(f func() error) (err error) {
	defer func() {
		if value := recover(); value != nil {
			err = &PanicError{value, debug.Stack()}
		}
	}()
	return f()
}

// guarded returns f as the body of one of the pump's goroutines. A panic stops the pump.
func (p *pump) guarded(f func()) func() {
	return func() {
		if err := Contain(func() error { f(); return nil }); err != nil {
			p.crash(err)
		}
	}
}

// crash stops the pump, and makes err the result of Run even if the pump had stopped before. It takes no lock.
func (p *pump) crash(err error) {
	p.stop(err)
	select {
	case p.crashed <- err:
	default:
	}
}
