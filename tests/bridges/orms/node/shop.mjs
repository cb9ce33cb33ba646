// Commits one order and rolls back another, with the recipes of the manual.

import { Ferry } from "ferry-queue";

const [orm, connectionString] = process.argv.slice(2);
const receipt = new Ferry({ queue: process.env.QUEUE }).task({ name: "receipt" });
const table = "ferry.outbox";

async function withPrisma(id, end) {
  const [{ PrismaPg }, { default: generated }] = await Promise.all([import("@prisma/adapter-pg"), import("@prisma/client")]);
  const prisma = new generated.PrismaClient({ adapter: new PrismaPg({ connectionString }) });
  await prisma.$transaction(async (tx) => {
    await tx.orders.create({ data: { id } });
    await receipt.step(id).enqueueIn({ query: (text, values) => tx.$executeRawUnsafe(text, ...values) }, { table });
    end();
  });
}

async function withDrizzle(order, end) {
  const [{ sql }, { drizzle }, { orders }] = await Promise.all([import("drizzle-orm"), import("drizzle-orm/node-postgres"), import("./tables.mjs")]);
  await drizzle(connectionString).transaction(async (tx) => {
    await tx.insert(orders).values({ id: order });
    const { id, queue, body, traceparent } = await receipt.step(order).row();
    await tx.execute(sql`INSERT INTO ferry.outbox (id, queue, body, traceparent) VALUES (${id}, ${queue}, ${body}, ${traceparent})`);
    end();
  });
}

const placeOrder = orm === "prisma" ? withPrisma : withDrizzle;
await placeOrder("committed", () => {});
await placeOrder("rolled back", () => {
  throw new RangeError("out of stock");
}).catch((error) => {
  if (!(error instanceof RangeError)) throw error;
});
process.exit();
