//go:build race

package gate

// raceDetector is true under the race detector, which multiplies memory use.
const raceDetector = true
