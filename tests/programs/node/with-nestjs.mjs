import { Module } from "@nestjs/common";
import { NestFactory } from "@nestjs/core";
import { work } from "./tasks.js";

class AppModule {
  onApplicationBootstrap() {
    return work();
  }
}
Module({})(AppModule);

await (await NestFactory.createApplicationContext(AppModule)).close();
