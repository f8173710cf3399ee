// Package backoff says how long a login waits because others from the same address have failed.
//
// The first few failures cost nothing, for people mistype. Each further one doubles the wait of the next login from there, up to
// a limit that clients bear. So guessing passwords is slow, whatever names are tried, and who knows his password gets in after
// one wait at most: a login that succeeds clears its address.
//
// It refuses nobody, knows no users, reads no clock and starts no goroutine. Front ends ask before they check a password, wait
// in their own way, and tell how the login has ended:
//
//	var logins backoff.Logins
//	from := backoff.AddressOf(conn.RemoteAddr().String())
//	time.Sleep(logins.Wait(from, time.Now()))
//	… check the password …
//	logins.Ended(from, succeeded, time.Now())
//
// Its memory is bounded, however many addresses there are: those that have failed least recently are forgotten first.
package backoff
