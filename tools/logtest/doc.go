// Package logtest writes logs record by record, without a broker, for the tests of the log tools.
package logtest
