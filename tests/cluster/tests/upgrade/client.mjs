// Runs a job in queues with newer settings. The argument is the entry point of a released package.

const { Ferry } = await import(process.argv[2]);
const logger = { info() {}, warn: console.error, error: console.error };

for (const queue of ["Annotations", "MovedTasks"]) {
  const ferry = new Ferry({ queue });
  const double = ferry.task({ name: "double", run: (number) => 2 * number });
  const worker = ferry.worker(undefined, { signals: false, logger });
  const ended = worker.run();
  const result = await (await double.enqueue(2)).result();
  await worker.stop();
  await ended;
  const { settings } = await ferry.request("GET", `/v1/queues/${queue}`);
  console.log(`${settings.annotations?.owner ?? settings.dead_letter_queue} ${result}`);
}
