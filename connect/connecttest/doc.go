// Package connecttest tests connectors without a broker or a worker.
//
// CheckSource and CheckSink run a connector through every kind of crash that a worker can have, and fail the test if a
// record is lost or repeated. StartSource and StartSink run one task step by step, for tests of other behavior.
//
//	func TestWeatherSurvivesCrashes(t *testing.T) {
//		config := map[string]string{"url": startWeatherServer(t, "sun", "rain", "snow")}
//		connecttest.CheckSource(t, weather.Plugin, config, "sun", "rain", "snow")
//	}
//
// A simulated crash cancels the task's context, discards everything that a worker would have lost, and calls Close. A
// connector must therefore not store anything in Close.
//
// Connectors may use every file. Transforms and converters are not applied.
package connecttest
