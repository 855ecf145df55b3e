package metrics

import "moldau.dev/moldau/broker/internal/txn"

func writeTransactions(e *exposition, service *txn.Service) {
	longest, mean := service.LoadTimes()
	e.single(transactionLoadTimeMax, float64(longest.Milliseconds()))
	e.single(transactionLoadTimeAvg, float64(mean.Milliseconds()))
	s := &service.Stats
	e.begin(transactionsCompleted)
	e.sample(float64(s.Commits.Load()), "commit")
	e.sample(float64(s.Aborts.Load()), "abort")
	e.single(transactionsEnding, float64(s.Ending.Load()))
	e.single(unknownDestinationQueueSize, float64(s.Leaderless.Load()))
	e.single(verificationFailures, float64(s.VerificationFailures.Load()))
	e.begin(verificationTime)
	e.histogram(new(s.VerificationTime.Snapshot()))
	e.single(partitionsWithLateTransactions, float64(s.LatePartitions.Load()))
	e.single(hangingTransactionsEnded, float64(s.HangingEnded.Load()))
}
