// An addon that copies Node.js, as two restores of a snapshot would. The first process of a namespace
// loads it, and continues as the first process of a new namespace, and then as itself.

#define _GNU_SOURCE
#include <sched.h>
#include <signal.h>
#include <stdio.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

void *uv_default_loop(void);
int uv_loop_fork(void *loop);

static void *leave(void *env, void *arguments) { _exit(0); }
int napi_create_function(void *env, const char *name, size_t length, void *(*call)(void *, void *), void *data, void **result);

// Exports a function that ends the process at once: the copy lacks the threads that a normal exit joins.
void *napi_register_module_v1(void *env, void *exports) {
  // V8 keeps its heap out of forks.
  FILE *maps = fopen("/proc/self/maps", "r");
  unsigned long start, end;
  while (fscanf(maps, "%lx-%lx%*[^\n]", &start, &end) == 2) madvise((void *)start, end - start, MADV_DOFORK);
  fclose(maps);

  // Unlike `fork`, the system call runs no handlers, so OpenSSL cannot notice it.
  long copy = syscall(SYS_clone, CLONE_NEWPID | SIGCHLD, 0, 0, 0, 0);
  int status = -1;
  if (copy == 0) status = uv_loop_fork(uv_default_loop());
  else if (copy > 0) waitpid(copy, &status, 0);
  if (status != 0 || getpid() != 1) _exit(1);
  napi_create_function(env, "leave", 5, leave, NULL, &exports);
  return exports;
}
