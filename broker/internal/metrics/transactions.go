package metrics

import "moldau.dev/moldau/broker/internal/coordinator/txn"

func writeTransactions(e *exposition, service *txn.Service) {
	longest, mean := service.LoadTimes()
	e.writeSingle(transactionLoadTimeMax, float64(longest.Milliseconds()))
	e.writeSingle(transactionLoadTimeAvg, float64(mean.Milliseconds()))
	s := &service.Stats
	e.begin(transactionsCompleted)
	e.sample(float64(s.Commits.Load()), "commit")
	e.sample(float64(s.Aborts.Load()), "abort")
	e.writeSingle(transactionsEnding, float64(s.Ending.Load()))
	e.writeSingle(unknownDestinationQueueSize, float64(s.Leaderless.Load()))
	e.writeSingle(verificationFailures, float64(s.VerificationFailures.Load()))
	e.begin(verificationTime)
	e.histogram(new(s.VerificationTime.Snapshot()))
	e.writeSingle(partitionsWithLateTransactions, float64(s.LatePartitions.Load()))
	e.writeSingle(hangingTransactionsEnded, float64(s.HangingEnded.Load()))
}
