/** The part of `Ferry` that workers use. */

import type { Application } from "../tasks/application.js";
import type { Declarations } from "../tasks/declarations.js";
import type { Hook } from "../tasks/hooks.js";
import type { AnyTask } from "../tasks/task.js";
import type { Cluster, ConnectionOptions } from "../transport/cluster.js";

export interface Host extends Application {
  readonly tasks: ReadonlyMap<string, AnyTask>;
  readonly hooks: readonly Hook[];
  readonly declarations: Declarations;
  readonly connection: ConnectionOptions;
  readonly cluster: Cluster;
}
