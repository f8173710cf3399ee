// Package backoff delays logins from an address after repeated failures.
//
// The first few failures are free, because people mistype. Each further one doubles the delay, up to a limit that clients tolerate.
// Guessing passwords is therefore slow whichever names are tried. A correct password waits at most once, since success clears the address.
//
// The package refuses no one, knows no users, reads no clock and starts no goroutines. Its memory is bounded: the addresses that failed
// least recently are forgotten first. A front end asks for the delay, waits in its own way, and reports the result:
//
//	var logins backoff.Logins
//	from := backoff.AddressOf(conn.RemoteAddr().String())
//	time.Sleep(logins.Wait(from, time.Now()))
//	… check the password …
//	logins.Ended(from, succeeded, time.Now())
package backoff
