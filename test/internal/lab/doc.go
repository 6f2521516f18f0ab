// Package lab runs one pair on loopback under writers, for tests that follow a guide of the manual. Every failure ends
// the test.
package lab
